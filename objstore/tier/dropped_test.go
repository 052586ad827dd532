package tier

import (
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

func TestManifestStaysSmallWhileDroppedObjectsWait(t *testing.T) {
	const objects, delay = 1000, 2 * time.Hour
	for _, paged := range []bool{false, true} {
		b := newBucket()
		records := slices.Repeat([]kafkaproto.LeaderEpoch{1}, objects)
		m, _ := New(0, Config{Log: testLog, Epoch: 1, Uploads: 1, Objects: 50, ObjectBytes: 1, DeleteDelay: delay})
		var now kafkaproto.Timestamp
		var step func(Input)
		step = func(in Input) {
			for _, action := range m.Step(now, in) {
				switch a := action.(type) {
				case PutObject:
					step(put(b, a, records))
				case PutPage:
					b.pages[a.Name] = a.Data
					step(PagePut{a.Name})
				case WriteManifest:
					b.write(a)
					step(ManifestWritten{versionOf(a.Data)})
				case Delete:
					b.delete(a.Names)
					step(Deleted(a))
				case DeleteDroppedPage:
					b.delete(append(b.droppedIn(a.Page), a.Page.Name))
					step(Deleted{[]Name{a.Page.Name}})
				}
			}
		}
		step(ManifestRead{})
		step(Retain{Retention: Retention{Time: -1, Bytes: -1}, PageDropped: paged})
		for first := range kafkaproto.Offset(objects) {
			now += 2000
			step(StartMoved{first})
			step(Offer{First: first, Next: first + 1, Bytes: 1})
		}
		if entries := len(mustDecode(t, b).Dropped); (entries < 100) != paged || len(b.objects) != objects {
			t.Errorf("paged=%v: the manifest has %d dropped entries, and the store %d objects", paged, entries, len(b.objects))
		}
		end := now
		now = after(end/2, delay)
		step(Tick{})
		if n := len(b.objects); n < objects/2 || n > objects/2+60 {
			t.Errorf("paged=%v: %d objects are left when half of them are due", paged, n)
		}
		now = after(end, delay)
		step(Tick{})
		if left := b.names(); len(left) != 1 {
			t.Errorf("paged=%v: left are %v", paged, left)
		}
	}
}

func TestEveryWrittenManifestIsReadable(t *testing.T) {
	diverged := &Manifest{Epochs: []EpochStart{{1, 0}, {3, 20}}}
	diverged.add(Object{Name: Name{First: 30}, Next: 40, Size: 2}, []EpochStart{{1, 0}, {4, 15}})
	long := &Manifest{Dropped: make([]Dropped, LongestManifest/droppedSize+1)}
	for name, m := range map[string]*Manifest{"diverged": diverged, "long": long} {
		if _, err := DecodeManifest(m.Encode()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
