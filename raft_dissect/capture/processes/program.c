/* Records the socket reads and writes of selected processes in a ring buffer. It changes nothing in them.

   Each system call except close() is examined when it returns: the registers still hold its arguments, and its result
   is known. So the program needs no kernel structure except the registers, and the same bytecode runs on every kernel
   from 5.8 on. build.py compiles it. */

typedef unsigned char u8;
typedef unsigned short u16;
typedef unsigned int u32;
typedef unsigned long long u64;
typedef long long s64;

#define SECTION(name) __attribute__((section(name), used))
#define INLINE static inline __attribute__((always_inline))

/* Helpers by their numbers in linux/bpf.h. */
static void *(*const lookup)(void *map, const void *key) = (void *)1;
static long (*const update)(void *map, const void *key, const void *value, u64 flags) = (void *)2;
static long (*const delete)(void *map, const void *key) = (void *)3;
static u64 (*const now)(void) = (void *)5;
static u64 (*const current)(void) = (void *)14;
static long (*const current_name)(void *to, u32 size) = (void *)16;
static long (*const read_user)(void *to, u32 size, const void *from) = (void *)112;
static long (*const read_kernel)(void *to, u32 size, const void *from) = (void *)113;
static void *(*const reserve)(void *ring, u64 size, u64 flags) = (void *)131;
static void (*const submit)(void *event, u64 flags) = (void *)132;
static u64 (*const query)(void *ring, u64 what) = (void *)134;

/* program.py creates the maps and sets their sizes. */
struct map {
  u32 unused;
};
struct map ring SECTION("maps");
struct map names SECTION("maps");     /* name -> anything: new processes of that name are traced */
struct map processes SECTION("maps"); /* process -> when tracing began */
struct map sockets SECTION("maps");   /* struct descriptor -> struct socket */
struct map wishes SECTION("maps");    /* muted sockets, indexed by socket number modulo WISHES */
struct map lost SECTION("maps");      /* one struct losses */

enum { WISHES = 65536, ENDS_ONLY = 1 };
enum { UNIX = 1, INET = 2, INET6 = 10 };
enum { READ, WRITTEN, OPENED, LOCAL, REMOTE, CLOSED, BROKEN, EXITED, FINISHED, LISTENING, CHECKED, BOUND };
enum { STREAM = 1, TYPE_MASK = 15, SOL_SOCKET = 1, SO_ERROR = 4 };
enum { ENETUNREACH = 101, ECONNABORTED = 103, ECONNRESET, ETIMEDOUT = 110, ECONNREFUSED, EHOSTUNREACH = 113 };
enum { EINPROGRESS = 115 };
enum { NO_WAKEUP = 1 };
enum { RING_USED, RING_SIZE };

struct losses {
  u64 events;  /* dropped */
  u64 first;   /* time of the first one since the reader set this to 0 */
  u64 last;
  u64 skipped; /* bytes cut off the end of events */
};

struct event {
  u64 time;
  u64 socket;  /* a unique number */
  u64 offset;  /* earlier bytes in this direction; for REMOTE, BROKEN and CHECKED: errno, or 0 */
  u32 kind;
  u32 process;
  u32 thread;
  u32 family;
  u32 size;    /* bytes that follow */
  u32 whole;   /* bytes transferred; for OPENED: whether it was accepted; for CLOSED: size of the last READ */
};

struct descriptor {
  u32 process;
  u32 number;
};

struct socket {
  u64 number;
  u64 process; /* when tracing of the process began: PIDs and descriptors are reused */
  u64 moved[2];
  u32 family;
  u32 last_read;
};

/* System call numbers. Calls that an architecture lacks get unused numbers. */
#ifdef ARM64
enum {
  SYS_DUP = 23, SYS_DUP3 = 24, SYS_FCNTL = 25, SYS_OPENAT = 56, SYS_CLOSE = 57, SYS_READ = 63, SYS_WRITE = 64,
  SYS_READV = 65, SYS_WRITEV = 66, SYS_SOCKET = 198, SYS_SOCKETPAIR = 199, SYS_ACCEPT = 202, SYS_CONNECT = 203,
  SYS_GETSOCKNAME = 204, SYS_SENDTO = 206, SYS_RECVFROM = 207, SYS_SHUTDOWN = 210, SYS_SENDMSG = 211, SYS_RECVMSG =
  212, SYS_ACCEPT4 = 242, SYS_LISTEN = 201, SYS_GETSOCKOPT = 209, SYS_BIND = 200, SYS_OPEN = 100000, SYS_DUP2
};

/* struct pt_regs, in which the first argument has been replaced by the result, and is saved after the others. */
struct registers {
  u64 x[31], sp, pc, state, first;
  u32 call;
};
struct arguments {
  u64 second, third, fourth, first;
};

INLINE int read_arguments(struct arguments *to, const struct registers *from) {
  return read_kernel(to, 24, &from->x[1]) || read_kernel(&to->first, 8, &from->first);
}
#else
enum {
  SYS_READ = 0, SYS_WRITE = 1, SYS_OPEN = 2, SYS_CLOSE = 3, SYS_READV = 19, SYS_WRITEV = 20, SYS_DUP = 32, SYS_DUP2 =
  33, SYS_SOCKET = 41, SYS_CONNECT = 42, SYS_ACCEPT = 43, SYS_SENDTO = 44, SYS_RECVFROM = 45, SYS_SENDMSG = 46,
  SYS_RECVMSG = 47, SYS_SHUTDOWN = 48, SYS_GETSOCKNAME = 51, SYS_SOCKETPAIR = 53, SYS_FCNTL = 72, SYS_OPENAT = 257,
  SYS_ACCEPT4 = 288, SYS_DUP3 = 292, SYS_LISTEN = 50, SYS_GETSOCKOPT = 55, SYS_BIND = 49
};

/* struct pt_regs, up to the number of the system call */
struct registers {
  u64 r15, r14, r13, r12, bp, bx, r11, r10, r9, r8, ax, cx, dx, si, di;
  u32 call;
};
struct arguments {
  u64 fourth, sixth, fifth, ax, cx, third, second, first;
};

INLINE int read_arguments(struct arguments *to, const struct registers *from) {
  return read_kernel(to, sizeof *to, &from->r10);
}
#endif

/* Whether a system call may open or use a socket. Most of a server's calls only wait. */
INLINE int is_socket_call(u32 call) {
  switch (call) {
  case SYS_READ:
  case SYS_WRITE:
  case SYS_OPEN:
  case SYS_READV:
  case SYS_WRITEV:
  case SYS_DUP:
  case SYS_DUP2:
  case SYS_SOCKET:
  case SYS_CONNECT:
  case SYS_ACCEPT:
  case SYS_SENDTO:
  case SYS_RECVFROM:
  case SYS_SENDMSG:
  case SYS_RECVMSG:
  case SYS_SHUTDOWN:
  case SYS_GETSOCKNAME:
  case SYS_SOCKETPAIR:
  case SYS_FCNTL:
  case SYS_OPENAT:
  case SYS_ACCEPT4:
  case SYS_DUP3:
  case SYS_LISTEN:
  case SYS_GETSOCKOPT:
  case SYS_BIND:
    return 1;
  }
  return 0;
}

INLINE void fill(struct event *event, u64 id, u32 kind, struct socket *socket, u64 offset, u32 size, u32 whole) {
  event->time = now();
  event->socket = socket->number;
  event->offset = offset;
  event->kind = kind;
  event->process = id >> 32;
  event->thread = id;
  event->family = socket->family;
  event->size = size;
  event->whole = whole;
}

INLINE void count_lost(void) {
  struct losses *losses = lookup(&lost, &(u32){0});
  if (!losses)
    return;
  u64 time = now();
  if (!losses->first)
    losses->first = time;
  losses->last = time;
  __sync_fetch_and_add(&losses->events, 1);
}

INLINE void count_skipped(u64 bytes) {
  struct losses *losses = lookup(&lost, &(u32){0});
  if (losses)
    __sync_fetch_and_add(&losses->skipped, bytes);
}

INLINE int emit(u64 id, u32 kind, struct socket *socket, u64 offset, u32 whole) {
  struct event *event = reserve(&ring, sizeof *event, 0);
  if (!event) {
    count_lost();
    return 0;
  }
  fill(event, id, kind, socket, offset, 0, whole);
  submit(event, NO_WAKEUP);
  return 0;
}

/* `room` must be a constant after inlining. */
INLINE int emit_data(u64 id, u32 kind, struct socket *socket, u64 offset, u32 whole, u64 from, const u32 room) {
  struct event *event = reserve(&ring, sizeof *event + room, 0);
  if (!event) {
    count_lost();
    return 0;
  }
  u32 size = whole;
  asm volatile("" : "+r"(size)); /* otherwise clang bounds a different register than the verifier checks */
  if (size > room)
    size = room;
  asm volatile("" : "+r"(size));
  if (read_user(event + 1, size, (void *)from))
    size = 0;
  fill(event, id, kind, socket, offset, size, whole);
  submit(event, NO_WAKEUP);
  return 0;
}

INLINE int open(u64 id, u64 process, u32 number, u32 family, u32 accepted) {
  struct descriptor descriptor = {id >> 32, number};
  if (family != UNIX && family != INET && family != INET6) {
    delete (&sockets, &descriptor);
    return 0;
  }
  /* The two sockets of a pair may open at the same time, but their descriptors differ. */
  struct socket socket = {now() + number, process, {0, 0}, family, 0};
  update(&sockets, &descriptor, &socket, 0);
  return emit(id, OPENED, &socket, 0, accepted);
}

/* By the time that close() returns, another thread may have opened a new socket with the same descriptor. */
SECTION("close") int call_began(u64 *context) {
  if ((u32)context[1] != SYS_CLOSE)
    return 0;
  u64 id = current();
  u32 process = id >> 32;
  u64 *since = lookup(&processes, &process);
  struct arguments arguments;
  if (!since || read_arguments(&arguments, (void *)context[0]))
    return 0;
  struct descriptor descriptor = {process, arguments.first};
  struct socket *socket = lookup(&sockets, &descriptor);
  if (!socket || socket->process != *since)
    return 0;
  struct socket closed = *socket;
  delete (&sockets, &descriptor);
  u64 *wish = lookup(&wishes, &(u32){closed.number % WISHES});
  return wish && *wish == closed.number << 1 ? 0 : emit(id, CLOSED, &closed, 0, closed.last_read);
}

SECTION("call") int call_returned(u64 *context) {
  u64 id = current();
  u32 process = id >> 32;
  u64 *since = lookup(&processes, &process);
  if (!since)
    return 0;
  const struct registers *saved = (void *)context[0];
  struct arguments arguments;
  u32 call;
  if (read_kernel(&call, sizeof call, &saved->call) || !is_socket_call(call) || read_arguments(&arguments, saved))
    return 0;
  s64 result = context[1];
  struct descriptor descriptor = {process, arguments.first};
  struct socket *socket = lookup(&sockets, &descriptor);
  if (socket && socket->process != *since)
    socket = 0;
  u32 direction = READ;

  switch (call) {
  case SYS_SOCKET: { /* UDP sockets are not followed: Go connects them for DNS and to choose a source address */
    u32 is_wanted = arguments.first == UNIX || (arguments.second & TYPE_MASK) == STREAM;
    return result < 0 ? 0 : open(id, *since, result, is_wanted ? arguments.first : 0, 0);
  }
  case SYS_SOCKETPAIR: {
    int pair[2];
    if (result < 0 || read_user(pair, sizeof pair, (void *)arguments.fourth))
      return 0;
    open(id, *since, pair[0], arguments.first, 0);
    return open(id, *since, pair[1], arguments.first, 0);
  }
  case SYS_OPEN:
  case SYS_OPENAT: /* a file may reuse the descriptor of a socket whose close was missed, and must not be read */
    return result < 0 ? 0 : open(id, *since, result, 0, 0);
  case SYS_FCNTL: /* only F_DUPFD and F_DUPFD_CLOEXEC */
    if (arguments.second != 0 && arguments.second != 1030)
      return 0;
  case SYS_DUP:
  case SYS_DUP2:
  case SYS_DUP3:
    return result < 0 ? 0 : open(id, *since, result, socket ? socket->family : 0, 0);
  }

  if (!socket)
    return 0; /* a file, a pipe: every socket has an entry */
  u64 *wish = lookup(&wishes, &(u32){socket->number % WISHES});
  u32 has_wish = wish && *wish >> 1 == socket->number;
  if (has_wish && !(*wish & ENDS_ONLY) && call != SYS_ACCEPT && call != SYS_ACCEPT4)
    return 0;

  switch (call) {
  case SYS_ACCEPT:
  case SYS_ACCEPT4:
    if (result < 0)
      return 0;
    open(id, *since, result, socket->family, 1);
    descriptor.number = result;
    socket = lookup(&sockets, &descriptor);
    if (!socket || socket->family == UNIX || !arguments.second)
      return 0;
    return emit_data(id, REMOTE, socket, 0, 28, arguments.second, 28);
  case SYS_CONNECT:
    return socket->family == UNIX ? 0 : emit_data(id, REMOTE, socket, -result, 28, arguments.second, 28);
  case SYS_GETSOCKOPT: { /* reads the result of a non-blocking connect() */
    u32 error;
    if (socket->family == UNIX || result < 0 || (u32)arguments.second != SOL_SOCKET ||
        (u32)arguments.third != SO_ERROR || read_user(&error, sizeof error, (void *)arguments.fourth))
      return 0;
    return emit(id, CHECKED, socket, error, 0);
  }
  case SYS_BIND:
    if (socket->family == UNIX || result < 0)
      return 0;
    return emit_data(id, BOUND, socket, 0, 28, arguments.second, 28);
  case SYS_LISTEN:
    return socket->family == UNIX || result < 0 ? 0 : emit(id, LISTENING, socket, 0, 0);
  case SYS_GETSOCKNAME: /* Go calls this for each connection */
    if (socket->family == UNIX || result < 0)
      return 0;
    return emit_data(id, LOCAL, socket, 0, 28, arguments.second, 28);
  case SYS_SHUTDOWN: /* Go forwards the peer's close this way */
    return result < 0 || socket->family != UNIX ? 0 : emit(id, FINISHED, socket, 0, 0);
  case SYS_WRITE:
  case SYS_WRITEV:
  case SYS_SENDTO:
  case SYS_SENDMSG:
    direction = WRITTEN;
  case SYS_READ:
  case SYS_READV:
  case SYS_RECVFROM:
  case SYS_RECVMSG:
    break;
  default:
    return 0;
  }

  /* A timeout is reported as the last ICMP error, if any. The next read returns 0, as after the peer's FIN. */
  if (result == -ECONNRESET || result == -ECONNABORTED || result == -ETIMEDOUT || result == -ENETUNREACH ||
      result == -ECONNREFUSED || result == -EHOSTUNREACH)
    return emit(id, BROKEN, socket, -result, 0);
  if (result < 0 || (result == 0 && direction == WRITTEN))
    return 0;
  asm volatile("" : "+r"(direction));
  direction &= 1;
  u64 offset = socket->moved[direction];
  socket->moved[direction] = offset + result; /* one thread at a time reads a stream, and one writes it */
  if (direction == READ)
    socket->last_read = result;
  if (has_wish && result)
    return 0;
  /* A reader that falls behind first loses the end of large payloads, then whole reads and writes. The last eighth of
     the ring is reserved for the other events: a connection whose opening is lost could never be read. */
  u64 used = query(&ring, RING_USED), eighth = query(&ring, RING_SIZE) / 8;
  if (result && used > 7 * eighth) {
    count_lost();
    return 0;
  }
  /* For TCP only the size is needed. The data of vectored calls is reported as missing. */
  if (socket->family != UNIX || !result || (call != SYS_READ && call != SYS_WRITE))
    return emit(id, direction, socket, offset, result);
  if (result <= 200)
    return emit_data(id, direction, socket, offset, result, arguments.second, 200);
  if (result <= 4500 || used > 4 * eighth) { /* a database page with its headers */
    if (result > 4500)
      count_skipped(result - 4500);
    return emit_data(id, direction, socket, offset, result, arguments.second, 4500);
  }
  return emit_data(id, direction, socket, offset, result, arguments.second, 32768); /* the buffer size of Go's io.Copy */
}

SECTION("exec") int process_began(u64 *context) {
  u64 name[2] = {0, 0};
  u32 process = current() >> 32;
  u64 since = now();
  current_name(name, sizeof name);
  if (lookup(&names, name))
    update(&processes, &process, &since, 0);
  return 0;
}

SECTION("exit") int process_ended(u64 *context) {
  u64 id = current();
  u32 process = id >> 32;
  if ((u32)id != process || !lookup(&processes, &process))
    return 0;
  delete (&processes, &process);
  struct socket none = {0, 0, {0, 0}, 0, 0};
  return emit(id, EXITED, &none, 0, 0);
}
