package diskless

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

// assumedObjectBytes is the memory that Verify reserves for a download, whose size it does not know.
const assumedObjectBytes = 16 << 20

// Verify downloads the named WAL objects, and returns a problem for each that is corrupt or unreadable. It skips other
// names, and objects that garbage collection has deleted meanwhile. read reports progress, concurrently.
func Verify(ctx context.Context, s *objstore.Store, names []string, read func(bytes int64)) ([]string, error) {
	problems := make([]string, len(names))
	downloads := objstore.NewTransfers(ctx, resources.CommandTransfers())
	for i, name := range names {
		if _, ok := EpochOf(timeline.WALFolder + path.Base(name)); !ok {
			continue
		}
		downloads.Go(assumedObjectBytes, func(ctx context.Context) error {
			var data bytes.Buffer
			_, err := s.Get(ctx, name, 0, -1, &data)
			if err == nil {
				err = verifyObject(data.Bytes())
			}
			if err != nil && !errors.Is(err, objstore.ErrNotFound) {
				problems[i] = fmt.Sprintf("%s: %v", name, err)
			}
			read(int64(data.Len()))
			return ctx.Err()
		})
	}
	err := downloads.Wait()
	return slices.DeleteFunc(problems, func(p string) bool { return p == "" }), err
}

func verifyObject(data []byte) error {
	rest, ok := bytes.CutPrefix(data, []byte(objectHeader))
	if !ok {
		return errors.New("the WAL object is corrupt, or from a newer release: unknown header")
	}
	for len(rest) > 0 {
		b, tail, err := kafkaproto.NextBatch(rest)
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			return fmt.Errorf("the WAL object is corrupt at position %d: %w", len(data)-len(rest), err)
		}
		rest = tail
	}
	return nil
}
