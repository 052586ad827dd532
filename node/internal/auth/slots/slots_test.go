package slots

import (
	"testing"
	"testing/synctest"
)

func TestFullKeyDelaysOnlyItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New[string](1)
		p.Acquire("slow", nil)
		cancel := make(chan struct{})
		results := make(chan bool, 2)
		go func() { results <- p.Acquire("slow", cancel) }()
		go func() { results <- p.Acquire("slow", nil) }()
		p.Acquire("other", nil)
		p.Release("other")
		if synctest.Wait(); len(results) > 0 {
			t.Fatal("a key has more slots than its limit")
		}
		if close(cancel); <-results {
			t.Fatal("a canceled wait got a slot")
		}
		if p.Release("slow"); !<-results {
			t.Fatal("the released slot was not passed on")
		}
		if p.Release("slow"); len(p.keys) > 0 {
			t.Errorf("unused keys remain: %v", p.keys)
		}
	})
}
