package classic

import "testing"

// A subscription may contain arbitrary bytes.
func FuzzSubscription(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x00\x00\x02\x00\x01a\x00\x01b\x00\x00\x00\x04data"))
	f.Add([]byte{0, 3, 255, 255, 255, 255})
	f.Fuzz(func(t *testing.T, metadata []byte) {
		topics := map[string]struct{}{}
		if addSubscription(topics, metadata) && len(topics) > len(metadata) {
			t.Fatalf("%d topics in %d bytes", len(topics), len(metadata))
		}
	})
}
