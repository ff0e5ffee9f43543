# Inline C versions of the functions in util/octets.py. A single bounds check covers all bytes of an integer, so that
# the compiler can read them with one load.

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE


cdef inline const unsigned char *_at(bytes data, Py_ssize_t at, Py_ssize_t size) except NULL:
    if data is None or at < 0 or at > PyBytes_GET_SIZE(data) - size:
        raise IndexError("beyond the end of the bytes")
    return <const unsigned char *>PyBytes_AS_STRING(data) + at


cdef inline unsigned int u32be(bytes data, Py_ssize_t at) except? 0xFFFFFFFF:
    cdef const unsigned char *octet = _at(data, at, 4)
    return (
        <unsigned int>octet[0] << 24
        | <unsigned int>octet[1] << 16
        | <unsigned int>octet[2] << 8
        | <unsigned int>octet[3]
    )


cdef inline unsigned int u32le(bytes data, Py_ssize_t at) except? 0xFFFFFFFF:
    cdef const unsigned char *octet = _at(data, at, 4)
    return (
        <unsigned int>octet[0]
        | <unsigned int>octet[1] << 8
        | <unsigned int>octet[2] << 16
        | <unsigned int>octet[3] << 24
    )


cdef inline unsigned long long u64le(bytes data, Py_ssize_t at) except? 0xFFFFFFFFFFFFFFFF:
    cdef const unsigned char *octet = _at(data, at, 8)
    return (
        <unsigned long long>octet[0]
        | <unsigned long long>octet[1] << 8
        | <unsigned long long>octet[2] << 16
        | <unsigned long long>octet[3] << 24
        | <unsigned long long>octet[4] << 32
        | <unsigned long long>octet[5] << 40
        | <unsigned long long>octet[6] << 48
        | <unsigned long long>octet[7] << 56
    )


cdef inline bytes part(bytes data, Py_ssize_t at, Py_ssize_t size):
    if size < 0:
        raise IndexError("beyond the end of the bytes")
    return PyBytes_FromStringAndSize(<const char *>_at(data, at, size), size)
