package kafkaproto

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DecodeRequest decodes the body of a request. Byte fields (a Produce's records) point into body; strings are copies.
// Errors wrap ErrUnsupportedVersion for a key or version that is not known and ErrInvalidRequest for a body that is
// malformed. kmsg alone would allocate an array of any length that the sender claims; checkLayout refuses a length
// that the body is too short for, before anything is allocated. Bytes after the body are ignored, as in Kafka, because some clients may send
// them.
func DecodeRequest(key, version int16, body []byte) (kmsg.Request, error) {
	return DecodeAdmittedRequest(key, version, body, func(RequestShape) error { return nil })
}

// RequestShape measures what decoding and handling a request will build.
type RequestShape struct {
	// Elements counts unknown tagged fields and the elements of arrays, except single bytes.
	Elements int64
	// StringBytes is the length of all strings. A string of more than 255 bytes counts again for each array element after it in its
	// struct: handlers hash, copy or quote the name of a topic or group for every partition.
	StringBytes int64
}

// DecodeAdmittedRequest is DecodeRequest, but calls admit before it allocates the request's contents. It returns admit's error.
func DecodeAdmittedRequest(key, version int16, body []byte, admit func(RequestShape) error) (kmsg.Request, error) {
	req := kmsg.RequestForKey(key)
	if req == nil || version < 0 || version > req.MaxVersion() {
		return nil, ErrUnsupportedVersion.With("API key %d has no version %d", key, version)
	}
	shape, err := checkLayout(key, version, body)
	if err == nil {
		err = admit(shape)
	}
	if err != nil {
		return nil, err
	}
	req.SetVersion(version)
	if err := req.ReadFrom(body); err != nil {
		return nil, ErrInvalidRequest.With("API key %d version %d: %w", key, version, err)
	}
	return req, nil
}
