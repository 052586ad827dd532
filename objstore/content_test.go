package objstore

import (
	"crypto/md5"
	"strings"
	"testing"
)

// limited panics if it is read directly.
type limited struct{ Content }

func (limited) ForChecksum() Content { return strings.NewReader("abc") }

func TestChecksumBypassesUploadLimiter(t *testing.T) {
	if sum, err := checksum(md5.New(), limited{}); err != nil || [md5.Size]byte(sum) != md5.Sum([]byte("abc")) {
		t.Errorf("got %x, %v", sum, err)
	}
}
