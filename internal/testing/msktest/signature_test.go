package msktest

import "testing"

// The example is that of Amazon S3's "Authenticating Requests: Using Query Parameters".
func TestSignatureMatchesThePublishedExample(t *testing.T) {
	got := presigned{host: "examplebucket.s3.amazonaws.com", path: "/test.txt", payloadHash: "UNSIGNED-PAYLOAD", query: map[string]string{
		"X-Amz-Algorithm": "AWS4-HMAC-SHA256", "X-Amz-Credential": "AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request",
		"X-Amz-Date": "20130524T000000Z", "X-Amz-Expires": "86400", "X-Amz-SignedHeaders": "host",
	}}.signature("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY")
	if got != "aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404" {
		t.Error(got)
	}
}
