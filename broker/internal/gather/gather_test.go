package gather

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
)

func randomFile(seed, size int) env.File {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(data)
	return env.InMemory(data, 0, size).File
}

// execute checks a plan's result against reading each span separately, and returns the number of reads.
func execute(t *testing.T, spans []env.Span) (reads int) {
	t.Helper()
	plan := NewPlan()
	var want []byte
	for _, s := range spans {
		plan.Add(s, len(want))
		want = append(want, s.File.(*env.Memory).Bytes(s.Pos, s.Len)...)
		want = append(want, 0) // not part of any span, so it must stay untouched
	}
	got := make([]byte, len(want))
	err := plan.Execute(got, func(p []byte, s env.Span) error {
		reads++
		_, err := s.File.ReadAt(p, s.Pos)
		return err
	})
	if err != nil || !bytes.Equal(got, want) {
		t.Fatalf("wrong bytes, error %v", err)
	}
	return reads
}

func TestInterleavedPartitionsShareReads(t *testing.T) {
	t.Parallel()
	file := randomFile(0, 1200*1024)
	var spans []env.Span
	for partition := range int64(12) {
		for batch := range int64(100) {
			spans = append(spans, env.Span{File: file, Pos: (batch*12 + partition) * 1024, Len: 980})
		}
	}
	if reads := execute(t, spans); reads != 10 {
		t.Errorf("all partitions: %d reads, want 10", reads)
	}
	if reads := execute(t, spans[:100]); reads != 100 {
		t.Errorf("one partition: %d reads, want 100 without the gaps", reads)
	}
}

func TestRandomSpans(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	files := make([]env.File, maxFiles+40)
	for i := range files {
		files[i] = randomFile(i, 64<<10)
	}
	for _, n := range []int{1, 2, 20, len(files)} {
		spans := make([]env.Span, 15*n)
		for i := range spans {
			spans[i] = env.Span{File: files[rng.IntN(n)], Pos: rng.Int64N(48 << 10), Len: 1 + rng.IntN(1<<rng.IntN(15))}
		}
		execute(t, spans)
	}
}
