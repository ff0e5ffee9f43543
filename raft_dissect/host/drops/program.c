/* Counts the TCP segments from or to some ports that the kernel drops in one network namespace. It changes nothing.

   The layout of the kernel's structures comes from a map, so the same bytecode runs on every kernel that has BTF and
   drop reasons. capture/processes/build.py compiles it. */

typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;

#define SECTION(name) __attribute__((section(name), used))
#define INLINE static inline __attribute__((always_inline))

/* Helpers by their numbers in linux/bpf.h. */
static void *(*const lookup)(void *map, const void *key) = (void *)1;
static long (*const update)(void *map, const void *key, const void *value, u64 flags) = (void *)2;
static long (*const read_kernel)(void *to, u32 size, u64 from) = (void *)113; /* zeroes `to` if it fails */

/* counter.py creates the maps and sets their sizes. */
struct map {
  u32 unused;
};
struct map layouts SECTION("maps"); /* one struct layout */
struct map causes SECTION("maps");  /* enum skb_drop_reason -> the number of a cause; other reasons are ignored */
struct map ports SECTION("maps");   /* port, in network byte order -> anything */
struct map counts SECTION("maps");  /* struct flow -> segments */

enum { TCP = 6, FIN = 1, SYN = 2, RST = 4, NEW_ONLY = 1 };

struct layout {
  u32 network; /* the inode of the namespace */
  u32 head, network_header, device, socket; /* offsets in struct sk_buff */
  u32 device_network, socket_network;       /* offsets in struct net_device and struct sock */
  u32 inode;                                /* offset in struct net */
};

struct flow {
  u32 source[4], destination[4]; /* IPv4 uses the first word */
  u16 port;                      /* the one in `ports` */
  u8 is_to_port, is_handshake;
  u16 version, cause;
};

struct tcp {
  u16 source, destination;
  u32 sequence, acknowledgement;
  u8 length, flags;
};

INLINE u64 pointer_at(u64 place) {
  u64 value;
  read_kernel(&value, sizeof value, place);
  return value;
}

/* The device decides, because a packet that has crossed a veth still refers to its sender's socket. */
INLINE int is_in_network(u64 skb, const struct layout *layout) {
  u64 device = pointer_at(skb + layout->device);
  u64 place = device ? device + layout->device_network : pointer_at(skb + layout->socket) + layout->socket_network;
  u32 inode;
  read_kernel(&inode, sizeof inode, pointer_at(place) + layout->inode);
  return inode == layout->network;
}

/* Return the length of an IP header that precedes a TCP header, or 0. */
INLINE u32 read_addresses(struct flow *flow, u64 header) {
  u8 ip[12];
  read_kernel(ip, sizeof ip, header);
  flow->version = ip[0] >> 4;
  if (flow->version == 4 && ip[9] == TCP && !(ip[6] & 0x1f) && !ip[7]) {
    read_kernel(flow->source, 4, header + 12);
    read_kernel(flow->destination, 4, header + 16);
    return (ip[0] & 15) * 4;
  }
  if (flow->version == 6 && ip[6] == TCP) {
    read_kernel(flow->source, 16, header + 8);
    read_kernel(flow->destination, 16, header + 24);
    return 40;
  }
  return 0;
}

/* The arguments of kfree_skb are the packet, the caller's address and the reason. */
SECTION("drop") int on_drop(const u64 *arguments) {
  u64 skb = arguments[0], none = 0;
  u32 reason = arguments[2], first = 0;
  const u32 *cause = lookup(&causes, &reason);
  if (!cause) return 0;
  const struct layout *layout = lookup(&layouts, &first);
  if (!layout) return 0;

  u16 offset;
  read_kernel(&offset, sizeof offset, skb + layout->network_header);
  struct flow flow = {.cause = *cause};
  u64 header = pointer_at(skb + layout->head) + offset;
  u32 length = read_addresses(&flow, header);
  if (!length) return 0;
  struct tcp tcp;
  read_kernel(&tcp, sizeof tcp, header + length);
  if (tcp.flags & (FIN | RST)) return 0; /* a sound stateful firewall drops those of connections that have ended */
  flow.is_handshake = (tcp.flags & SYN) != 0;
  flow.is_to_port = lookup(&ports, &tcp.destination) != 0;
  flow.port = flow.is_to_port ? tcp.destination : tcp.source;
  if (!lookup(&ports, &flow.port) || !is_in_network(skb, layout)) return 0;

  update(&counts, &flow, &none, NEW_ONLY);
  u64 *count = lookup(&counts, &flow);
  if (count) __sync_fetch_and_add(count, 1);
  return 0;
}
