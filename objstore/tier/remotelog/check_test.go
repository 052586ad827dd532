package remotelog

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

// checker plays the partition's role in a check.
type checker struct {
	w     *world
	leads bool
}

func (c checker) CheckStored(l *log.Log, from, to kafkaproto.Offset, done func(passed kafkaproto.Offset)) {
	c.w.c.Check(l, from, to, c.leads, done)
}

// uploadedWorld returns a world with six objects, whose records are still on disk.
func uploadedWorld(t *testing.T) (w *world, objects []string) {
	w = newWorld(t)
	w.log.SetConfig(log.LogConfig{SegmentBytes: segmentBytes, Tiered: true})
	w.fill(20 << 20)
	w.eventually("all but the last segment is in the store", func() bool { return w.tieredEnd() > 1800 })
	return w, w.bucket.Names("")[:6]
}

func (w *world) retainWithChecks(leads bool) {
	w.log.SetConfig(log.LogConfig{SegmentBytes: segmentBytes, Delete: true, RetentionTime: -1, Tiered: true, Store: checker{w, leads}})
	must(w.t, w.engine.Retain())
}

func (w *world) hasNoted(text string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.errors, func(e string) bool { return strings.Contains(e, text) })
}

func TestLostAndCorruptObjectsAreUploadedAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		flip := func(at func(size int) int) func([]byte) []byte {
			return func(b []byte) []byte {
				b[at(len(b))] ^= 4
				return b
			}
		}
		harms := []func([]byte) []byte{
			func([]byte) []byte { return nil },
			func(b []byte) []byte { return b[:100] },
			func(b []byte) []byte { return b[:len(b)-1] },
			func(b []byte) []byte { return append(b, 0) },
			flip(func(size int) int { return size - 100 }),
			flip(func(size int) int { return size / 2 }), // only the leader finds this one
		}
		for _, leads := range []bool{true, false} {
			w, objects := uploadedWorld(t)
			for i, harm := range harms {
				if leads || i < len(harms)-1 {
					w.bucket.Poke(objects[i], harm(bytes.Clone(w.bucket.Peek(objects[i]))))
				}
			}
			w.retainWithChecks(leads)
			w.eventually("the disk has given the records up", func() bool { return w.log.Ends().Local == w.tieredEnd() })
			v, err := Verify(t.Context(), w.bucket.Store("", objstore.Options{Env: w.env(), Attempts: 1}), true, func(int64) {})
			if err != nil || len(v.Problems) > 0 || v.Unnamed > 0 {
				t.Errorf("leads %v: %+v, %v", leads, v, err)
			}
			if got, _ := w.read(0, 1<<20); len(got) < 17<<20 || !bytes.Equal(got, w.all[:len(got)]) {
				t.Errorf("leads %v: the %d bytes in the store are not the log", leads, len(got))
			}
		}
	})
}

func TestFailedReplacementKeepsLocalRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, objects := uploadedWorld(t)
		w.bucket.Poke(objects[2], nil)
		w.bucket.SetFaults(func(call, _ string) (f objstore.Fault) {
			if call == "put" {
				f.Status = 403
			}
			return f
		})
		w.retainWithChecks(true)
		w.eventually("the loss is named", func() bool { return w.hasNoted("there is no such object; the disk keeps its records") })
		w.eventually("the disk has given up what is before", func() bool { return w.log.Ends().Local > 0 })
		must(t, w.engine.Retain())
		if local := w.log.Ends().Local; local >= w.tieredEnd() {
			t.Fatalf("the disk has given up the records below %d", local)
		}
		w.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{} })
		w.eventually("the disk has given the records up", func() bool {
			must(t, w.engine.Retain())
			return w.log.Ends().Local == w.tieredEnd()
		})
		if w.bucket.Peek(objects[2]) == nil {
			t.Error("the object is not back")
		}
	})
}

func TestUnreachableStoreDoesNotBlockLocalDeletion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, _ := uploadedWorld(t)
		w.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{Status: 503} })
		w.retainWithChecks(true)
		w.eventually("the disk has given the records up", func() bool { return w.log.Ends().Local == w.tieredEnd() })
	})
}

func TestOneFailedRequestLeavesNoLaterObjectUnchecked(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, objects := uploadedWorld(t)
		w.bucket.Poke(objects[4], nil)
		w.bucket.SetFaults(func(_, name string) (f objstore.Fault) {
			if name == objects[2] && !w.hasNoted("verify objects before local deletion") {
				f.Status = 503
			}
			return f
		})
		w.retainWithChecks(true)
		w.eventually("the disk has given the records up", func() bool {
			must(t, w.engine.Retain())
			return w.log.Ends().Local == w.tieredEnd()
		})
		if failed := w.hasNoted("verify objects before local deletion"); !failed || w.bucket.Peek(objects[4]) == nil {
			t.Errorf("a request has failed: %v; the lost object is not back", failed)
		}
	})
}

// A version that this release cannot read may be a later release's, or a flipped bit. Neither is an outage.
func TestUnreadableVersionKeepsLocalRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, _ := uploadedWorld(t)
		for _, name := range w.bucket.Names("") {
			if strings.HasSuffix(name, tier.ManifestName) {
				w.bucket.SetFaults(func(call, _ string) (f objstore.Fault) {
					if call == "put" { // so that the leader does not replace the manifest
						f.Status = 403
					}
					return f
				})
				manifest := bytes.Clone(w.bucket.Peek(name))
				manifest[9] = 2
				w.bucket.Poke(name, manifest)
			}
		}
		result := make(chan kafkaproto.Offset, 1)
		w.c.Check(w.log, 0, w.tieredEnd(), false, func(passed kafkaproto.Offset) { result <- passed })
		if passed := <-result; passed != 0 || !w.hasNoted(tier.ErrNewer.Error()) {
			t.Errorf("the records below %d may be deleted; the version was reported: %t", passed, w.hasNoted(tier.ErrNewer.Error()))
		}
	})
}
