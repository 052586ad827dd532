package timeline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/streambus/streambus/objstore"
)

// MarkersFolder holds a marker for each cluster that tiers to the store. All timelines of a cluster share it, and its content is ignored.
const MarkersFolder = "clusters/"

// ErrWrongStore reports a store without the cluster's marker.
var ErrWrongStore = errors.New("not this cluster's object store")

// MarkStore creates the cluster's marker, unless it exists.
func MarkStore(ctx context.Context, s *objstore.Store, cluster string) error {
	_, err := s.Put(ctx, MarkersFolder+cluster, strings.NewReader("\n"), objstore.Absent)
	if errors.Is(err, objstore.ErrConflict) {
		return CheckStore(ctx, s, cluster) // a concurrent write may have failed too
	}
	return err
}

// CheckStore returns ErrWrongStore if the store lacks the cluster's marker.
func CheckStore(ctx context.Context, s *objstore.Store, cluster string) error {
	_, err := s.Get(ctx, MarkersFolder+cluster, 0, -1, io.Discard)
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrNoStore) {
		return fmt.Errorf("%w: %s lacks the object %s%s; check remote.log.storage.url and that the store is mounted, "+
			"or create that object to use this store from now on", ErrWrongStore, s, MarkersFolder, cluster)
	}
	return err
}
