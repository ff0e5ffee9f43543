"""Counts the segments between members that the kernel of this host drops, by the reason that it gives."""
