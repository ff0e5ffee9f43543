# C types for the compiled build of link.py.

cpdef network_layer(link_type, bytes data)
cpdef tuple macs(link_type, bytes data)
cpdef ethernet(bytes data, offset)
cdef _after_tags(bytes data, Py_ssize_t offset)
