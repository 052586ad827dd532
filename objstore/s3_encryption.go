package objstore

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/minio/minio-go/v7/pkg/encrypt"
)

// s3Encryption adds the headers of server-side encryption to an upload. The types of minio-go lack dual-layer encryption.
type s3Encryption struct{ algorithm, keyID string }

const sseS3 = "AES256"

var sseAlgorithms = []string{sseS3, "aws:kms", "aws:kms:dsse"}

// parseS3Encryption returns nil if the options leave encryption to the bucket's default.
func parseS3Encryption(options url.Values) (encrypt.ServerSide, error) {
	e := s3Encryption{options.Get("sse"), options.Get("sse-kms-key-id")}
	switch {
	case options.Has("sse") && !slices.Contains(sseAlgorithms, e.algorithm):
		return nil, fmt.Errorf("sse=%q: must be one of %q", e.algorithm, sseAlgorithms)
	case e.keyID != "" && (e.algorithm == "" || e.algorithm == sseS3):
		return nil, errors.New("sse-kms-key-id needs sse=aws:kms or sse=aws:kms:dsse")
	case e.algorithm == "":
		return nil, nil
	}
	return e, nil
}

func (e s3Encryption) Type() encrypt.Type {
	if e.algorithm == sseS3 {
		return encrypt.S3
	}
	return encrypt.KMS
}

func (e s3Encryption) Marshal(h http.Header) {
	h.Set(encrypt.SseGenericHeader, e.algorithm)
	if e.keyID != "" {
		h.Set(encrypt.SseKmsKeyID, e.keyID)
	}
}
