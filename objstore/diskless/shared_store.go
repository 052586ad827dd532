package diskless

// Nodes whose store URLs name separate directories would acknowledge records that only one machine has. So a node asks
// other brokers to look up its first WAL object. The request is the object's name, and the response a lookupResult, both as JSON.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/streambus/streambus/objstore"
)

const (
	lookupTimeout  = 2 * time.Second
	maxLookupPeers = 4
	maxLookupBytes = 256
)

type lookupResult string

const (
	lookupUnknown lookupResult = "" // the broker or its store is unavailable
	lookupFound   lookupResult = "found"
	lookupMissing lookupResult = "missing"
)

// checkPeers returns an error if a broker's store lacks the object, and no broker has found it. Unavailable brokers do not
// stop writes: package gc reports separate stores later.
func (s *Service) checkPeers(ctx context.Context, name string) error {
	found, missing := s.queryPeers(ctx, name)
	if found {
		return nil
	}
	if len(missing) > 0 {
		return fmt.Errorf("broker %d cannot find this node's upload to %s: all nodes must share one store", missing[0], s.o.Store)
	}
	return ctx.Err()
}

// queryPeers sends a lookup to a few brokers. Unless one responds with lookupFound, it returns those that respond with lookupMissing.
func (s *Service) queryPeers(ctx context.Context, name string) (found bool, missing []int32) {
	type response struct {
		broker int32
		result lookupResult
	}
	lookups, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	peers := s.o.Peers()
	if len(peers) > maxLookupPeers { // the first ones may all be in one zone
		first := int(s.o.Env.Rand.Uint64() % uint64(len(peers)))
		peers = slices.Concat(peers[first:], peers[:first])[:maxLookupPeers]
	}
	responses := make(chan response, len(peers))
	for _, broker := range peers {
		s.spawn(func() { responses <- response{broker, s.requestLookup(lookups, broker, name)} })
	}
	for range peers {
		switch r := <-responses; r.result {
		case lookupFound:
			return true, nil
		case lookupMissing:
			missing = append(missing, r.broker)
		}
	}
	return false, missing
}

func (s *Service) requestLookup(ctx context.Context, broker int32, name string) (result lookupResult) {
	conn, err := s.o.Dial(broker, lookupTimeout)
	if err != nil {
		return lookupUnknown
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if json.NewEncoder(conn).Encode(name) != nil || json.NewDecoder(io.LimitReader(conn, maxLookupBytes)).Decode(&result) != nil {
		return lookupUnknown
	}
	return result
}

// ServeLookup tells another broker whether this node's store has a WAL object, and closes the connection.
func (s *Service) ServeLookup(conn net.Conn) {
	defer conn.Close()
	ctx, cancel := context.WithTimeout(s.ctx, lookupTimeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	var name string
	if json.NewDecoder(io.LimitReader(conn, maxLookupBytes)).Decode(&name) == nil {
		_ = json.NewEncoder(conn).Encode(s.lookup(ctx, name)) // no response means lookupUnknown
	}
}

func (s *Service) lookup(ctx context.Context, name string) lookupResult {
	if name == probeRequest {
		return s.probe(ctx)
	}
	if _, ok := EpochOf(name); !ok {
		return lookupUnknown
	}
	switch _, err := s.o.Store.Get(ctx, s.o.Lineage[0]+"/"+name, 0, 1, io.Discard); {
	case err == nil:
		return lookupFound
	case errors.Is(err, objstore.ErrNotFound) && s.o.CheckStore(ctx) == nil: // an unmounted store proves nothing
		return lookupMissing
	}
	return lookupUnknown
}
