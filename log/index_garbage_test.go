package log

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/indexkey"
)

// garbageCase changes an index directly, with large values, because the records for megabytes of entries would take minutes.
type garbageCase struct {
	t    *testing.T
	w    *world
	e    *Engine
	rand *rand.ChaCha8
}

const (
	garbageKeys       = 400 // per step
	garbageRoundBytes = garbageKeys * 512
)

// step adds the entries of step n, and deletes those of the steps below keep.
func (c *garbageCase) step(n, keep int) {
	id := topic(1, 0)
	var keys []rawKey
	for i := range garbageKeys {
		value := make([]byte, garbageRoundBytes/garbageKeys)
		_, _ = c.rand.Read(value)
		keys = append(keys, rawKey{indexkey.OfOffset(nil, indexkey.Entry, id, offset(n*garbageKeys+i)), value})
	}
	must(c.t, c.e.seal.runJob(func() error { return ingestRaw(c.e.index, keys...) }))
	b := c.e.seal.newChange()
	b.SetChecked(topic(2, 0), []uint32{1}) // a seal has keys of many kinds
	if keep > 0 {
		b.DeleteEntries(id, 0, offset(keep*garbageKeys)-1)
	}
	must(c.t, c.e.seal.runJob(b.Apply))
	synctest.Wait()
	must(c.t, c.e.Compact())
	synctest.Wait()
}

func (c *garbageCase) checkSize(rounds int) {
	c.t.Helper()
	size := pebbledb.DB(rawIndex(c.e.index)).Metrics().Total().TablesSize
	if live := int64(rounds) * garbageRoundBytes; size > live*8/5+wantMinGarbage {
		c.t.Fatalf("the index takes %d bytes for %d live ones", size, live)
	}
}

func TestDeletedKeysLeaveTheIndex(t *testing.T) {
	needsPlainBuild(t)
	t.Parallel()
	const window = 40 // steps
	for name, run := range map[string]func(*garbageCase){
		"a deleted topic": func(c *garbageCase) {
			c.step(window, window)
			c.checkSize(1)
		},
		"retention, with restarts": func(c *garbageCase) {
			for n := window; n < 3*window; n++ {
				keep := 0
				if n%4 == 3 {
					keep = n + 1 - window
					closeEngine(c.t, c.e)
					c.e = c.w.open(manual)
				}
				c.step(n, keep)
				c.checkSize(window)
			}
		},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			c := &garbageCase{t: t, w: newWorld(t), rand: rand.NewChaCha8([32]byte{})}
			c.e = c.w.open(manual)
			must(t, c.e.sealActive())
			for n := range window {
				c.step(n, 0)
			}
			run(c)
		})
	}
}
