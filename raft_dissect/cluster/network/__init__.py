"""Evidence from TCP, TLS, ARP and ICMP about the network paths between servers."""
