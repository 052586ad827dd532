package kafkaproto

import "encoding/binary"

// codecReference marks a reference: a batch of a diskless topic whose body is the location of the records (package
// diskless). It is not a valid codec, so Validate rejects a client's reference, and Records fails on one.
const codecReference Codec = 7

// IsReference reports whether the batch holds the location of its records instead of the records.
func (b Batch) IsReference() bool { return b.Codec() == codecReference }

// AppendReference appends a reference with the header of b and the given body.
func AppendReference(dst []byte, b Batch, body []byte) []byte {
	start := len(dst)
	dst = append(append(dst, b[:BatchHeaderLen]...), body...)
	reference := Batch(dst[start:])
	binary.BigEndian.PutUint32(reference[8:], uint32(len(reference)-lengthEnd))
	reference[22] |= byte(codecReference)
	reference.stampCRC()
	return dst
}
