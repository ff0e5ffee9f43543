"""What TCP, TLS, ARP and ICMP show about the paths between servers."""
