# Inline C versions of the functions in util/octets.py. Each integer takes one bounds check and one load: at the low
# optimization level of the build, the compiler would not merge the loads of single bytes.

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_GET_SIZE
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memcpy, memmove

cdef extern from *:
    """
    #ifdef _MSC_VER
    #define __builtin_bswap32 _byteswap_ulong
    #define __builtin_bswap64 _byteswap_uint64
    #endif
    """
    const bint PY_BIG_ENDIAN
    uint32_t _swap32 "__builtin_bswap32" (uint32_t)
    uint64_t _swap64 "__builtin_bswap64" (uint64_t)


cdef inline const unsigned char *_at(bytes data, Py_ssize_t at, Py_ssize_t size) except NULL:
    if data is None or at < 0 or at > PyBytes_GET_SIZE(data) - size:
        raise IndexError("beyond the end of the bytes")
    return <const unsigned char *>PyBytes_AS_STRING(data) + at


cdef inline unsigned int u32be(bytes data, Py_ssize_t at) except? 0xFFFFFFFF:
    cdef uint32_t value
    memcpy(&value, _at(data, at, 4), 4)
    return value if PY_BIG_ENDIAN else _swap32(value)


cdef inline unsigned long long u64be(bytes data, Py_ssize_t at) except? 0xFFFFFFFFFFFFFFFF:
    cdef uint64_t value
    memcpy(&value, _at(data, at, 8), 8)
    return value if PY_BIG_ENDIAN else _swap64(value)


cdef inline unsigned int u32le(bytes data, Py_ssize_t at) except? 0xFFFFFFFF:
    cdef uint32_t value
    memcpy(&value, _at(data, at, 4), 4)
    return _swap32(value) if PY_BIG_ENDIAN else value


cdef inline unsigned long long u64le(bytes data, Py_ssize_t at) except? 0xFFFFFFFFFFFFFFFF:
    cdef uint64_t value
    memcpy(&value, _at(data, at, 8), 8)
    return _swap64(value) if PY_BIG_ENDIAN else value


cdef inline bytes part(bytes data, Py_ssize_t at, Py_ssize_t size):
    if size < 0:
        raise IndexError("beyond the end of the bytes")
    return PyBytes_FromStringAndSize(<const char *>_at(data, at, size), size)


cdef inline unsigned char *_writable_at(bytearray data, Py_ssize_t at, Py_ssize_t size) except NULL:
    if data is None or at < 0 or size < 0 or at > PyByteArray_GET_SIZE(data) - size:
        raise IndexError("beyond the end of the bytes")
    return <unsigned char *>PyByteArray_AS_STRING(data) + at


cdef inline const unsigned char *_readable_at(object data, Py_ssize_t at, Py_ssize_t size) except NULL:
    if size < 0:
        raise IndexError("beyond the end of the bytes")
    if type(data) is bytes:
        return _at(data, at, size)
    return _writable_at(data, at, size)


cdef inline int u16be(bytes data, Py_ssize_t at) except -1:
    cdef const unsigned char *start = _at(data, at, 2)
    return start[0] << 8 | start[1]


cdef inline int put_u16be(bytearray out, Py_ssize_t at, unsigned int value) except -1:
    cdef unsigned char *start = _writable_at(out, at, 2)
    start[0] = value >> 8
    start[1] = value & 0xFF
    return 0


cdef inline int copy(bytearray out, Py_ssize_t to, object data, Py_ssize_t at, Py_ssize_t size) except -1:
    memmove(_writable_at(out, to, size), _readable_at(data, at, size), size)
    return 0


cdef inline int word_sum(object data, Py_ssize_t at, Py_ssize_t size) except -1:
    cdef const unsigned char *start = _readable_at(data, at, size)
    cdef uint64_t total = 0, words
    while size > 0:
        words = 0
        if size >= 8:
            memcpy(&words, start, 8)
        else:
            memcpy(&words, start, size)
        total += (words >> 32) + <uint32_t>words
        start += 8
        size -= 8
    # Swapping the bytes of every word multiplies the sum by 256 (RFC 1071, section 2).
    return total % 0xFFFF * (1 if PY_BIG_ENDIAN else 256) % 0xFFFF
