package backup

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

// Object names, where ROOT is the prefix of a timeline:
//
//	backups/ROOT                          says that the cluster has a backup
//	ROOT/backup/data/TIME-NODE-SEQ        a chunk of a node's round
//	ROOT/backup/data/TIME-NODE-SEQ.end    its last chunk: without it the round is not whole, and does not count
//	ROOT/backup/metadata/TIME             the metadata, when it has changed
//	ROOT/backup/pending/TIME-TIME         hides the rounds of an unfinished copy (pending.go)
//	ROOT/backup/steps.json                numbers the rounds after a clock was set back (steps.go)
//	ROOT/backup/sweep.json                says where the live rounds begin (sweep_record.go)
//
// TIME is the round's number, which is normally its time in milliseconds. It has 13 digits, so names are listed in the order of rounds.
const (
	folder          = "/backup/"
	dataFolder      = folder + "data/"
	metadataFolder  = folder + "metadata/"
	pendingFolder   = folder + "pending/"
	stepsName       = folder + "steps.json"
	sweepRecordName = folder + "sweep.json"
	lastSuffix      = ".end"
	clustersFolder  = timeline.BackupsFolder
)

func timeName(at kafkaproto.Timestamp) string { return fmt.Sprintf("%013d", int64(at)) }

func chunkName(root string, at kafkaproto.Timestamp, node int32, seq int, last bool) string {
	name := fmt.Sprintf("%s%s%s-%d-%06d", root, dataFolder, timeName(at), node, seq)
	if last {
		name += lastSuffix
	}
	return name
}

// chunkID is what a chunk's name says.
type chunkID struct {
	name string // in the store
	at   kafkaproto.Timestamp
	node int32
	// omitted is the number of the round's earlier chunks that were listed, but not kept (Catalog.briefBefore).
	omitted int32
	seq     int
	last    bool
	size    int64
	stored  kafkaproto.Timestamp // by the store's clock
}

func parseChunk(root string, o objstore.Object) (c chunkID, ok bool) {
	name, ok := strings.CutPrefix(o.Name, root+dataFolder)
	if !ok {
		return c, false
	}
	name, last := strings.CutSuffix(name, lastSuffix)
	parts := strings.Split(name, "-")
	if len(parts) != 3 {
		return c, false
	}
	at, err1 := strconv.ParseInt(parts[0], 10, 64)
	node, err2 := strconv.ParseInt(parts[1], 10, 32)
	seq, err3 := strconv.Atoi(parts[2])
	c = chunkID{name: o.Name, at: kafkaproto.Timestamp(at), node: int32(node), seq: seq, last: last, size: o.Size, stored: kafkaproto.Timestamp(o.Modified.UnixMilli())}
	return c, err1 == nil && err2 == nil && err3 == nil
}

func parseMetadata(root string, name string) (at kafkaproto.Timestamp, ok bool) {
	name, ok = strings.CutPrefix(name, root+metadataFolder)
	n, err := strconv.ParseInt(name, 10, 64)
	return kafkaproto.Timestamp(n), ok && err == nil
}

func timeOf(t kafkaproto.Timestamp) time.Time { return time.UnixMilli(int64(t)) }

// Clusters returns the ids of the clusters that have backups in the store.
func Clusters(ctx context.Context, s *objstore.Store) (ids []string, err error) {
	roots, err := timeline.Roots(ctx, s, clustersFolder, "")
	for _, root := range roots {
		if id, _ := timeline.ParseRoot(root); !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids, err
}

func millis(d time.Duration) kafkaproto.Timestamp { return kafkaproto.Timestamp(d.Milliseconds()) }
