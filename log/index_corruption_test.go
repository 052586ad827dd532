package log

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
)

// Each flipped bit is either harmless, or leads to a rebuild at this start or the next. No read returns other records meanwhile.
func TestFlippedIndexBitsLeadToRebuild(t *testing.T) {
	t.Parallel()
	t.Run("after a shutdown", func(t *testing.T) { flipIndexBits(t, false) })
	t.Run("after a crash", func(t *testing.T) { flipIndexBits(t, true) })
}

func flipIndexBits(t *testing.T, crash bool) {
	const logs, batches = 20, 100
	options := func(o *Options) {
		manual(o)
		o.FileBytes = 128 << 10
	}
	readLogs := func(e *Engine) error {
		for p := range int32(logs) {
			l, ok := e.Log(topic(1, p))
			if !ok {
				return fmt.Errorf("log %d is missing", p)
			}
			n := 0
			for _, err := range l.Batches(0, batches) {
				if err != nil {
					return err
				}
				n++
			}
			if n != batches {
				return fmt.Errorf("log %d has %d batches", p, n)
			}
		}
		return nil
	}
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(options)
		var all []*Log
		for p := range int32(logs) {
			all = append(all, mustLog(t, e, topic(1, p)))
		}
		for i := range logs * batches {
			mustAppend(t, all[i%logs], spec{n: 1, size: 10})
		}
		if crash {
			must(t, e.sealActive())
			for _, l := range all { // the replay of a truncation reads the index
				must(t, l.Truncate(batches-1))
				mustAppend(t, l, spec{n: 1, size: 10})
			}
			flush(t, e)
			w = w.crashed(false)
		}
		closeEngine(t, e)
		dir := filepath.Join(testDir, indexDir)
		names, err := w.mem.List(dir)
		must(t, err)
		foundRunning := 0
		for _, name := range names {
			path := filepath.Join(dir, name)
			data, err := w.mem.ReadFile(path)
			must(t, err)
			for pos := len(data) - 1; pos >= 0; pos -= 1 + len(data)/scaled(16) {
				corrupt := w.crashed(false)
				data[pos] ^= 1 << (pos % 8)
				must(t, corrupt.mem.WriteFileAtomic(path, data))
				data[pos] ^= 1 << (pos % 8)
				e := corrupt.open(options)
				err := readLogs(e)
				if errors.Is(err, errIndexLost) && e.Stats().IndexCorrupt {
					foundRunning++
					_ = e.Close() // its seal may need the corrupt block
					e = corrupt.crashed(false).open(options)
					err = readLogs(e)
				}
				rebuilt := e.Recovery().Rebuilt
				if err != nil || rebuilt && e.Stats().IndexCorrupt || !rebuilt && strings.HasPrefix(name, "MANIFEST") {
					t.Errorf("byte %d of %s: %v; rebuilt: %v", pos, name, err, rebuilt)
				}
				_ = e.Close()
			}
		}
		if foundRunning == 0 && !crash {
			t.Error("no read has found a corruption")
		}
	})
}
