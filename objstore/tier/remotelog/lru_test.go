package remotelog

import (
	"strconv"
	"testing"
)

func TestLRUCacheEvictsTheLeastRecentlyUsed(t *testing.T) {
	c := lruCache[int]{maxSize: 3}
	for i, key := range []string{"a", "b", "c", "b"} {
		c.put(key, i, 1)
	}
	c.get("a")
	c.put("d", 4, 1)
	for key, want := range map[string]bool{"a": true, "b": true, "c": false, "d": true} {
		if _, ok := c.get(key); ok != want {
			t.Errorf("%s is cached: %v", key, ok)
		}
	}
}

// BenchmarkLRUCacheEviction adds to a full cache of 50,000 footers of small objects.
func BenchmarkLRUCacheEviction(b *testing.B) {
	c := lruCache[int]{maxSize: 50_000}
	i := 0
	for ; i < 50_000; i++ {
		c.put(strconv.Itoa(i), i, 1)
	}
	for ; b.Loop(); i++ {
		c.put(strconv.Itoa(i), i, 1)
	}
}
