package clustertest

import (
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// recentBytes is the memory for recent data of newRecent's node.
const recentBytes = 16 << 20

// newRecent starts a node, and fills half of its memory for recent data with batches that are too small for sendfile.
func newRecent(t *testing.T, mode string) (s *stalled, dir string) {
	dir = t.TempDir()
	if mode == "direct" && !env.SuitsDirectWrites(env.NewOSFS(), dir) {
		t.Skip("the temporary directory is not on ext4 or XFS")
	}
	s = &stalled{t: t, rng: rand.New(rand.NewPCG(1, 2)), batchBytes: 24 << 10}
	s.n = startNode(t, env.NewOSFS(), "log.dirs="+dir, "log.wal.io="+mode, "log.wal.file.bytes=4194304", "node.memory.bytes=134217728")
	s.c = client(t, s.n, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
	s.create(stalledTopic, 1, nil)
	for range recentBytes / 2 / s.batchBytes {
		s.wrote = append(s.wrote, s.write(stalledTopic, 0, ""))
	}
	s.batchBytes = 512 << 10
	s.create("later", 1, nil)
	return s, dir
}

func awaitMapping(t *testing.T, dir string) {
	testwait.Until(t, "a WAL file is mapped", func() bool {
		maps, _ := os.ReadFile("/proc/self/maps")
		return strings.Contains(string(maps), filepath.Join(dir, "wal"))
	})
}

// Consumers stall in a response from memory, and resume one by one while other records replace theirs.
func TestStalledConsumersOfRecentDataGetEveryByte(t *testing.T) {
	for _, mode := range []string{"direct", "buffered"} {
		t.Run(mode, func(t *testing.T) {
			s, dir := newRecent(t, mode)
			var conns [8]net.Conn
			size := 0
			for i := range conns {
				conns[i], size = s.fetch()
			}
			if mode == "buffered" {
				awaitMapping(t, dir)
			}
			for i, conn := range conns {
				s.check(conn, size)
				for range recentBytes / 5 / s.batchBytes {
					s.write("later", 0, "")
				}
				if i == len(conns)-3 {
					if _, err := adminOf(t, s.n).DeleteTopic(t.Context(), stalledTopic); err != nil {
						t.Fatal(err)
					}
					s.settle()
				}
			}
			want := map[string]int64{"direct": recentBytes}[mode]
			for e := range s.n.engines {
				if got := e.Disk().RingBytes; got != want {
					t.Errorf("the ring has %d bytes, want %d", got, want)
				}
			}
		})
	}
}

// Truncation makes page faults fail, as an I/O error does.
func TestErrorUnderAMappingFailsOnlyTheFetch(t *testing.T) {
	s, dir := newRecent(t, "buffered")
	conn, size := s.fetch()
	awaitMapping(t, dir)
	files, _ := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
	for _, name := range files[:len(files)-1] {
		if err := os.Truncate(name, 0); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := io.ReadFull(conn, make([]byte, size)); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v, want a closed connection", err)
	}
	s.write("later", 0, "")
}
