package ownership

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

const (
	// tokenPrefix is the prefix of each timeline's token object. The token is not part of the timeline's descriptor,
	// because release 0.3.0 drops unknown fields when it rewrites that.
	tokenPrefix     = timeline.WritersFolder
	warehousePrefix = "iceberg-"
	formatVersion   = 1
	maxTokenBytes   = 4096
)

// storedToken is a timeline's token in the store. The zero value means that there is none.
type storedToken struct {
	Format    int    `json:"version"`
	Sequence  uint64 `json:"sequence"`
	ID        string `json:"id"`
	Challenge string `json:"challenge,omitempty"` // random; requests that the owner advance the token
	Released  bool   `json:"released,omitempty"`  // the owner has shut down, so no challenge is needed

	version objstore.Version
}

func (s storedToken) exists() bool { return s.version != objstore.Absent }

// foreign reports whether the store has a token that is neither own nor one of its predecessors.
func (s storedToken) foreign(own controller.WriterToken, history controller.TokenHistory) bool {
	return s.exists() && !history.Includes(own, controller.WriterToken{Sequence: s.Sequence, ID: s.ID})
}

// replacedBy returns the object that replaces s with t. It has no challenge, and its write is conditional on the
// version of s.
func (s storedToken) replacedBy(t controller.WriterToken) storedToken {
	return storedToken{Sequence: t.Sequence, ID: t.ID, version: s.version}
}

// hedgeDelay is how long a request for the token may take before it is repeated in parallel. All writes of the node wait for it.
const hedgeDelay = time.Second

func (g *Guard) read(ctx context.Context) (storedToken, error) {
	return hedged(ctx, g.o.Env.Clock, func(ctx context.Context) (storedToken, error) { return readToken(ctx, g.o.Store, g.object) })
}

// write may be repeated, because its condition lets only one request succeed.
func (g *Guard) write(ctx context.Context, s storedToken) error {
	_, err := hedged(ctx, g.o.Env.Clock, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, writeToken(ctx, g.o.Store, g.object, s)
	})
	return err
}

// hedged returns the first result of a request, which it makes again if it takes hedgeDelay.
func hedged[T any](ctx context.Context, clock env.Clock, request func(context.Context) (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result, 2)
	send := func() {
		value, err := request(ctx)
		results <- result{value, err}
	}
	go send()
	defer clock.AfterFunc(hedgeDelay, func() { go send() }).Stop()
	r := <-results
	return r.value, r.err
}

func readToken(ctx context.Context, store *objstore.Store, object string) (s storedToken, err error) {
	var data bytes.Buffer
	o, err := store.Get(ctx, object, 0, maxTokenBytes, &data)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return s, nil
	case err != nil && !errors.Is(err, objstore.ErrRange):
		return s, err
	case json.Unmarshal(data.Bytes(), &s) != nil || s.Format != formatVersion || s.ID == "":
		return s, fmt.Errorf("%s in %s is corrupt, or from a newer release: stop all clones of the cluster and delete that object, which holds no records", object, store)
	}
	s.version = o.Version
	return s, nil
}

// writeToken stores s if the object still has the version that s was derived from. A conflict is not an error, because
// callers read the token again.
func writeToken(ctx context.Context, store *objstore.Store, object string, s storedToken) error {
	s.Format = formatVersion
	data, err := json.Marshal(s)
	if err == nil {
		_, err = store.Put(ctx, object, bytes.NewReader(data), s.version)
	}
	if errors.Is(err, objstore.ErrConflict) {
		return nil
	}
	return err
}
