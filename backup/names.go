package backup

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// Where things lie:
//
//	backups/CLUSTER                          says that the cluster has a backup
//	CLUSTER/backup/data/TIME-NODE-SEQ        a chunk of a node's round
//	CLUSTER/backup/data/TIME-NODE-SEQ.end    its last chunk: without it the round is not whole, and does not count
//	CLUSTER/backup/metadata/TIME             the metadata, when it has changed
//
// TIME is in milliseconds, with 13 digits, so names are listed in the order of time.
const (
	folder         = "/backup/"
	dataFolder     = folder + "data/"
	metadataFolder = folder + "metadata/"
	lastSuffix     = ".end"
	clustersFolder = "backups/"
)

func timeName(at kafkaproto.Timestamp) string { return fmt.Sprintf("%013d", int64(at)) }

func chunkName(cluster string, at kafkaproto.Timestamp, node int32, seq int, last bool) string {
	name := fmt.Sprintf("%s%s%s-%d-%06d", cluster, dataFolder, timeName(at), node, seq)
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
	seq  int
	last bool
	size int64
}

func parseChunk(cluster string, o objstore.Object) (c chunkID, ok bool) {
	name, ok := strings.CutPrefix(o.Name, cluster+dataFolder)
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
	c = chunkID{name: o.Name, at: kafkaproto.Timestamp(at), node: int32(node), seq: seq, last: last, size: o.Size}
	return c, err1 == nil && err2 == nil && err3 == nil
}

func parseMetadata(cluster string, name string) (at kafkaproto.Timestamp, ok bool) {
	name, ok = strings.CutPrefix(name, cluster+metadataFolder)
	n, err := strconv.ParseInt(name, 10, 64)
	return kafkaproto.Timestamp(n), ok && err == nil
}

func timeOf(t kafkaproto.Timestamp) time.Time { return time.UnixMilli(int64(t)) }

// Clusters returns the ids of the clusters that have backups in the store.
func Clusters(ctx context.Context, s *objstore.Store) (ids []string, err error) {
	for o, err := range s.List(ctx, clustersFolder) {
		if err != nil {
			return nil, err
		}
		ids = append(ids, strings.TrimPrefix(o.Name, clustersFolder))
	}
	return ids, nil
}
