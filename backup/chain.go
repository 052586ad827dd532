package backup

// Two copies of a node write rounds under the same names, with the same offsets and leader epochs. A restore that mixed them would return
// records that no cluster ever had. So the summary of each round has a link: the hash of the round that it continues, and the id of the
// writing process. Tables contain the checksums of the data, so only they are hashed.

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

type tableHash [16]byte

func hashTable(pieces []piece) tableHash {
	h := sha256.New()
	_ = binary.Write(h, binary.BigEndian, pieces) // pieces have a fixed size, and hashes do not fail
	return tableHash(h.Sum(nil))
}

// link is zero in the rounds of releases up to 0.3.0.
type link struct {
	writer   uint64    // random for each process
	previous tableHash // of the last chunk of the previous round; zero if the writer could not read it
	chunks   uint64    // the round's earlier chunks, combined by addChunk
}

func (l *link) addChunk(h tableHash) {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(h[:], l.chunks))
	l.chunks = binary.BigEndian.Uint64(sum[:])
}

// addTo stores the link in fields that a summary piece does not use.
func (l link) addTo(summary piece) piece {
	summary.Topic = kafkaproto.TopicID(l.previous)
	summary.Start = kafkaproto.Offset(l.writer)
	summary.Tiered = kafkaproto.Offset(l.chunks)
	return summary
}

// chainedChunk is what a catalog remembers of each table that it has read.
type chainedChunk struct {
	link
	hash       tableHash
	previousAt kafkaproto.Timestamp
}

func (c *Catalog) rememberLink(id chunkID, chunk []byte, pieces []piece) {
	seen := chainedChunk{hash: hashTable(pieces), previousAt: previousOf(chunk)}
	if n := len(pieces); n > 0 && pieces[n-1].kind() == kindSummary {
		p := pieces[n-1]
		seen.link = link{writer: uint64(p.Start), previous: tableHash(p.Topic), chunks: uint64(p.Tiered)}
	}
	c.chain.Store(id.name, seen)
}

// lastChunk returns the last chunk of a node's round, if the catalog has read all its tables. mixed is set if another writer made some.
func (c *Catalog) lastChunk(at kafkaproto.Timestamp, node int32) (last chainedChunk, read, mixed bool) {
	if c.rounds[at] == nil {
		return last, false, false
	}
	var earlier link
	for i, id := range c.rounds[at].nodes[node] {
		seen, ok := c.chain.Load(id.name)
		if !ok || id.seq > i {
			return chainedChunk{}, false, false // brokenBefore reports unreadable and missing chunks
		}
		if read {
			earlier.addChunk(last.hash)
		}
		last = seen.(chainedChunk)
		read = true
	}
	return last, read, last.writer != 0 && last.chunks != earlier.chunks
}

// foreignRounds checks the links of the rounds up to a time whose tables the catalog has read. It describes the rounds from oldest on that
// do not belong to the chain.
func (c *Catalog) foreignRounds(oldest, newest kafkaproto.Timestamp) (problems []string) {
	lifetimes := c.writerLifetimes()
	report := func(at kafkaproto.Timestamp, node int32) {
		if at >= oldest {
			problems = append(problems, fmt.Sprintf("%s%s%s-%d: foreign round: it does not match the node's hash chain, so a clone has written to this timeline",
				c.root, dataFolder, timeName(at), node))
		}
	}
	for i, at := range c.times {
		if at < oldest || at > newest {
			continue
		}
		for node := range c.rounds[at].nodes {
			last, _, mixed := c.lastChunk(at, node)
			if mixed {
				report(at, node)
			}
			previous, read, _ := c.lastChunk(last.previousAt, node)
			if !read || last.previous == (tableHash{}) {
				continue
			}
			if last.previous != previous.hash {
				report(last.previousAt, node)
			}
			// A process skips its own round if the response was lost. Its first round may also skip any that reached the store late.
			for j := i - 1; last.writer == previous.writer && j >= 0 && c.times[j] > last.previousAt; j-- {
				skipped, read, _ := c.lastChunk(c.times[j], node)
				if read && skipped.writer != last.writer && lifetimes[skipped.writer].overlaps(lifetimes[last.writer]) {
					report(c.times[j], node)
				}
			}
		}
	}
	slices.Sort(problems)
	return slices.Compact(problems)
}

// lifetime is when a process has stored its chunks, by the store's clock.
type lifetime struct{ first, last kafkaproto.Timestamp }

// overlaps is false for two processes of which one began after the other had ended. Their rounds can still alternate (displaced.go).
// The margin allows for stores with a resolution of a second.
func (a lifetime) overlaps(b lifetime) bool {
	return a.first <= b.last+skewMillis && b.first <= a.last+skewMillis
}

// writerLifetimes returns the lifetimes by link.writer, as far as the catalog has read their rounds.
func (c *Catalog) writerLifetimes() map[uint64]lifetime {
	lifetimes := map[uint64]lifetime{}
	for _, at := range c.times {
		for _, chunks := range c.rounds[at].nodes {
			end := chunks[len(chunks)-1]
			seen, ok := c.chain.Load(end.name)
			if !ok {
				continue
			}
			writer := seen.(chainedChunk).writer
			l, known := lifetimes[writer]
			if !known {
				l.first = end.stored
			}
			lifetimes[writer] = lifetime{min(l.first, chunks[0].stored), max(l.last, end.stored)}
		}
	}
	return lifetimes
}

// foreignRoundsOf returns the foreign rounds among those that a restore reads.
func (c *Catalog) foreignRoundsOf(pl *plan) []string {
	oldest := pl.round
	for _, h := range pl.logs {
		if h.seen {
			oldest = min(oldest, h.first.at)
		}
	}
	return c.foreignRounds(oldest, pl.round)
}

// continueChain makes the next round follow one of an earlier process.
func (w *Writer) continueChain(ctx context.Context, last chunkID) error {
	_, pieces, err := newCatalog(w.o.Store, w.root, w.o.Key).head(ctx, last)
	if err == nil {
		w.lastHash = hashTable(pieces)
	} else if !unreadable(err) {
		return err
	}
	w.last = last.at
	w.first = last.at
	return nil
}

// distrustUpTo starts full copies after another process has written one of this node's rounds, so that later restore points do not need it.
func (w *Writer) distrustUpTo(at kafkaproto.Timestamp) {
	clear(w.at)
	w.trustedFrom = at + 1
	w.metadataAt = 0
}
