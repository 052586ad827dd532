package controller

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
)

// The resource names of the writer tokens.
const (
	storeToken     = ""
	warehouseToken = "warehouse"
)

// WriterToken is the cluster's claim to write to its timeline in the object store. It fences clones: a copy of a
// cluster's disks has the same cluster ID and timeline as the original, so only a value that keeps changing can
// distinguish them.
//
// The token is kept both in the metadata and in the store, and advances every minute and at each node start. A node
// first commits the next token (SwapWriterToken), and then writes it to the store. The store is therefore never ahead
// of its owner, and a cluster that finds a token which it has not issued (TokenHistory) stops writing.
//
// The controller only stores the token and its history, and serializes the swaps. Package node/internal/ownership runs
// the protocol.
type WriterToken struct {
	Sequence uint64 // 0 before the first token
	ID       string // random; starts with the branch (see Branch)
	Replaces string // the ID of the store's token when this one was issued
	IssuedAt kafkaproto.Timestamp
	// Recovered is set after a quorum recovery or a metadata restore, which may have lost the cluster's later tokens.
	// The cluster may then replace an unknown token in the store, unless that token's owner is still running.
	Recovered bool
}

func writerTokenIn(records map[string]string) WriterToken {
	return WriterToken{
		Sequence:  tokenSequenceField.in(records),
		ID:        tokenIDField.in(records),
		Replaces:  tokenReplacesField.in(records),
		IssuedAt:  tokenIssuedField.in(records),
		Recovered: tokenRecoveredField.in(records),
	}
}

// events returns the events that store the token under a resource name.
func (t WriterToken) events(img *Image, name string) []Event {
	records := map[string]string{}
	tokenSequenceField.put(records, t.Sequence)
	tokenIDField.put(records, t.ID)
	tokenReplacesField.put(records, t.Replaces)
	tokenIssuedField.put(records, t.IssuedAt)
	tokenRecoveredField.put(records, t.Recovered)
	return img.configEvents(ConfigResource{writerTokenConfig, name}, records)
}

// restoreWriterTokens sets Recovered if the timeline continues. A new timeline has no token in the store yet, so it needs no change.
func restoreWriterTokens(r restoreInput) []Event {
	if r.options.ForkedAt != 0 {
		return nil
	}
	timeline := r.img.Timeline()
	timeline.Token.Recovered = true
	events := timeline.Token.events(r.img, storeToken)
	if token := timeline.WarehouseToken; token.ID != "" {
		token.Recovered = true
		events = append(events, token.events(r.img, warehouseToken)...)
	}
	return events
}

// SwapWriterToken is a compare-and-swap: it replaces the writer token with New if it equals Old. So if several nodes
// advance the token at once, exactly one succeeds. The result is nil in either case, and the caller reads the outcome
// from the image.
//
// The zero value changes nothing. Nodes submit it as a barrier, to wait for the committed metadata.
type SwapWriterToken struct {
	Old, New WriterToken
	// Fork, unless zero, is the ID of a child timeline to which the cluster moves with the new token. It lets a cluster
	// that has lost its timeline to a clone resume writing.
	Fork uint64
}

func (SwapWriterToken) command() {}

// SwapWarehouseToken is SwapWriterToken for Timeline.WarehouseToken.
type SwapWarehouseToken SwapWriterToken

func (SwapWarehouseToken) command() {}

// decide swaps the token with the given resource name. The token, its history and a fork are committed in one batch.
func (c SwapWriterToken) decide(d *decision, name string) {
	if c.Old == c.New || c.Old != writerTokenIn(d.img.Config(writerTokenConfig, name)) {
		return
	}
	history := TokenHistory{d.img.Config(writerTokenConfig, name+historySuffix)}
	events := append(c.New.events(d.img, name), d.img.configEvents(ConfigResource{writerTokenConfig, name + historySuffix}, history.after(c.Old, c.New))...)
	if c.Fork != 0 {
		id := fmt.Sprintf("%016x", c.Fork)
		events = append(events, forkEvents(d.img.Timeline(), c.Old.IssuedAt)...)
		events = append(events, timelineIDField.set("", id), inheritsField.set("", id))
	}
	for _, e := range events {
		d.emit(e)
	}
}

// ContentDigest hashes the events of an image, apart from those that change all the time and that a restore does not need to be current:
// the writer token, and the claims. A full restore drops claims. After a metadata restore, each partition compares the logs of all its
// replicas, whichever has a claim.
func ContentDigest(events []Event) (string, error) {
	h := sha256.New()
	out := snapshotWriter{w: bufio.NewWriter(h), secrets: true}
	for _, e := range events {
		if changed, ok := e.(*ConfigChanged); !ok || (changed.Resource.Kind != writerTokenConfig && changed.Resource.Kind != ackClaimsConfig) {
			out.add(e)
			out.flush(false)
		}
	}
	out.flush(true)
	err := cmp.Or(out.err, out.w.Flush())
	return hex.EncodeToString(h.Sum(nil)), err
}

func (c *SwapWriterToken) code(w *coder) {
	for _, t := range []*WriterToken{&c.Old, &c.New} {
		w.uvarint(&t.Sequence)
		w.str(&t.ID)
		w.str(&t.Replaces)
		w.int64((*int64)(&t.IssuedAt))
		w.bool(&t.Recovered)
	}
	w.uvarint(&c.Fork)
}
