"""The programs that write the generated parts and the pictures of the manual."""
