package backup

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

func TestFailedReadWaitsForPrefetches(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		b := builder{pieces: []piece{{Whole: true, Length: 3, Sum: 0x364b3fb7}}, data: []byte("abc")}
		chunk, err := b.bytes(nil)
		if err != nil {
			t.Fatal(err)
		}
		bucket := objstore.NewMem(env.System().Clock)
		var chunks []chunkID
		for _, name := range []string{"first", "second"} {
			bucket.Poke(name, chunk)
			chunks = append(chunks, chunkID{name: name, size: int64(len(chunk))})
		}
		c := &Catalog{store: bucket.Store("", objstore.Options{Env: env.System(), Attempts: 1})}
		prefetching, release := make(chan struct{}), make(chan struct{})
		failure := errors.New("disk full")
		result := make(chan error, 1)
		go func() {
			result <- c.eachPiece(t.Context(), chunks, pieceReader{
				wants: func(id chunkID, _ *piece) bool {
					if id.name == "second" {
						close(prefetching)
						<-release
					}
					return true
				},
				take: func(kafkaproto.TopicPartition, []byte) error {
					<-prefetching
					return failure
				},
			})
		}()
		<-prefetching
		synctest.Wait()
		if len(result) > 0 {
			t.Error("eachPiece returned during a prefetch")
		}
		close(release)
		if err := <-result; !errors.Is(err, failure) {
			t.Errorf("got %v", err)
		}
	})
}
