package balance

import (
	"testing"
	"time"
)

func TestCopiesOfAnySizeKeepToTheRate(t *testing.T) {
	for _, size := range []int64{10, 700, 5000} {
		var pace Pace
		var copied int64
		for look := range int64(400) { // 100 s
			for pace.Allows(time.UnixMilli(250*look), size, 1000) {
				copied += size
			}
		}
		if copied < 100_000 || copied > 101_000+size {
			t.Errorf("%d bytes in copies of %d", copied, size)
		}
	}
}
