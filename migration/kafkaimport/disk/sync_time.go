package disk

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// SyncTime measures the median time to write and sync one block in dir. It starts no sync after a second, and removes its file.
func SyncTime(e env.Env, dir string) (time.Duration, error) {
	const maxSamples = 21
	path := filepath.Join(dir, fmt.Sprintf(".streambus-sync-%x", e.Rand.Uint64()))
	file, err := e.FS.Create(path)
	if err != nil {
		return 0, err
	}
	defer e.FS.Remove(path)
	defer file.Close()
	block := [][]byte{make([]byte, 4096)}
	var samples []time.Duration
	for total := time.Duration(0); len(samples) < maxSamples && total < time.Second; {
		e.Rand.Read(block[0][:8])
		began := e.Clock.Now()
		_, err = file.WriteVAt(block, 0)
		if err == nil {
			err = file.SyncData()
		}
		if err != nil {
			return 0, err
		}
		took := e.Clock.Now().Sub(began)
		samples = append(samples, took)
		total += took
	}
	slices.Sort(samples)
	return max(samples[len(samples)/2], time.Nanosecond), nil
}
