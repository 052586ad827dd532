package msktest

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// presigned is a GET request in the query form of AWS Signature Version 4, with the host as its only signed header. It shares no code with
// the clients under test.
type presigned struct {
	host, path  string
	query       map[string]string // without the signature
	payloadHash string
}

func (p presigned) signature(secret string) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(p.query)) {
		pairs = append(pairs, uriEncode(name)+"="+uriEncode(p.query[name]))
	}
	request := strings.Join([]string{"GET", p.path, strings.Join(pairs, "&"), "host:" + p.host, "", "host", p.payloadHash}, "\n")
	_, scope, _ := strings.Cut(p.query["X-Amz-Credential"], "/")
	text := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", p.query["X-Amz-Date"], scope, sha256.Sum256([]byte(request)))
	key := []byte("AWS4" + secret)
	for _, part := range append(strings.Split(scope, "/"), text) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	return fmt.Sprintf("%x", key)
}

func uriEncode(text string) string {
	const unreserved = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~"
	var encoded strings.Builder
	for _, c := range []byte(text) {
		if strings.IndexByte(unreserved, c) >= 0 {
			encoded.WriteByte(c)
		} else {
			fmt.Fprintf(&encoded, "%%%02X", c)
		}
	}
	return encoded.String()
}
