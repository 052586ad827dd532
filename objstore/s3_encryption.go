package objstore

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
)

const sseS3 = "AES256"

var sseAlgorithms = []string{sseS3, "aws:kms", "aws:kms:dsse"}

// parseS3Encryption returns the headers of server-side encryption. There are none if the options leave it to the bucket's default.
func parseS3Encryption(options url.Values) (http.Header, error) {
	algorithm := options.Get("sse")
	keyID := options.Get("sse-kms-key-id")
	switch {
	case options.Has("sse") && !slices.Contains(sseAlgorithms, algorithm):
		return nil, fmt.Errorf("sse=%q: must be one of %q", algorithm, sseAlgorithms)
	case keyID != "" && (algorithm == "" || algorithm == sseS3):
		return nil, errors.New("sse-kms-key-id needs sse=aws:kms or sse=aws:kms:dsse")
	}
	header := http.Header{}
	if algorithm != "" {
		header.Set("X-Amz-Server-Side-Encryption", algorithm)
	}
	if keyID != "" {
		header.Set("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id", keyID)
	}
	return header, nil
}
