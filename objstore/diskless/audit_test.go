package diskless

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/objstore"
)

func TestRejectedObjectIsLostUnlessAllAccessIsDenied(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		c.write(c.service(), 0, 1)
		c.inject(objstore.Fault{Status: 403})
		for storeErr, want := range map[error]bool{nil: true, errors.New("403"): false} {
			reader := c.service(func(o *Options) { o.CheckStore = func(context.Context) error { return storeErr } })
			if _, _, err := reader.Await(t.Context(), nil, c.references[0]); err == nil || isLost(err) != want {
				t.Errorf("the store's check returns %v: the read returns %v, want lost = %t", storeErr, err, want)
			}
		}
	})
}

func TestArchivedObjectIsUploadedFromTheCache(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		c.write(s, 0, 1)
		for _, helps := range []bool{true, false} {
			var puts atomic.Int64
			c.bucket.SetFaults(func(call, _ string) (f objstore.Fault) {
				if call == "put" {
					puts.Add(1)
				} else if !helps || puts.Load() == 0 {
					f.Status = 403
				}
				return f
			})
			var rejecting atomic.Bool
			for range 2 {
				if stored, err := s.uploadAgain(t.Context(), s.cache.Keys()[0], &rejecting); stored != helps || err != nil || puts.Load() != 1 {
					t.Errorf("an upload helps: %t; stored %t after %d uploads, error %v", helps, stored, puts.Load(), err)
				}
			}
		}
	})
}

func TestObjectsLeaveAnIdleCacheWithinTheDeletionDeadline(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		const deadline = time.Minute
		c := newCluster(t)
		s := c.service(func(o *Options) {
			o.DeletionDeadline = deadline
			o.CacheBytes = 10 << 20
		})
		c.write(s, 0, 40)
		time.Sleep(deadline / 4)
		if files, _ := s.o.Env.FS.List(s.o.CacheDir); len(files) == 0 {
			t.Fatal("no object is on disk")
		}
		time.Sleep(deadline * 3 / 4)
		if files, _ := s.o.Env.FS.List(s.o.CacheDir); len(files) > 0 || len(s.cache.Keys()) > 0 {
			t.Fatalf("the cache still has %d objects and the files %v", len(s.cache.Keys()), files)
		}
		for range maxWholeDownloads + 1 { // expiry must not lead to one request per batch
			before := c.gets.Load()
			c.expect(s, 0)
			c.expect(s, 1)
			if gets := c.gets.Load() - before; gets != 1 {
				t.Fatalf("two batches of one object took %d requests", gets)
			}
			time.Sleep(deadline)
		}
	})
}
