package testwait

import (
	"strings"
	"testing"
)

func TestLeakedGoroutinesAreFound(t *testing.T) {
	go func() { <-make(chan struct{}) }()
	Until(t, "the leak", func() bool { return strings.Contains(LeakedGoroutines(), t.Name()) })
}
