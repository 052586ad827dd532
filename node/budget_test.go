package node

import (
	"strings"
	"testing"

	"github.com/streambus/streambus/config"
)

func TestBudgetSizesTheCleaner(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]int64{
		"node.memory.bytes=536870912":                                          64 << 20,
		"node.memory.bytes=536870912 log.dirs=a,b":                             32 << 20,
		"node.memory.bytes=8589934592":                                         128 << 20,
		"node.memory.bytes=536870912 log.cleaner.dedupe.buffer.size=100000000": 100_000_000,
		"node.memory.bytes=512":                                                0, // rejected
	} {
		c, _, err := config.Load(config.Sources{Set: strings.Fields(settings)})
		if err != nil {
			t.Fatal(err)
		}
		b, err := readBudget(c)
		if (err != nil) != (want == 0) || err == nil && b.cleanerBytes(c) != want {
			t.Errorf("%s: got %d, error %v", settings, b.cleanerBytes(c), err)
		}
	}
}
