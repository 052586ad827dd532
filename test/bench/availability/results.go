package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// result is one row on one system.
type result struct {
	Version string `json:"version"`
	Date    string `json:"date"`
	// Error says why the row could not be measured. If it is set, the figures are not valid.
	Error string `json:"error,omitempty"`

	Writes          outage  `json:"writes"`
	Reads           outage  `json:"reads"`
	ObservedSeconds float64 `json:"observed_seconds"`
	Acknowledged    int     `json:"acknowledged"`
	Lost            int     `json:"lost"`
	// LongestWriteGapSeconds also covers gaps that are too short to count as an outage. test/bench/compare reads it.
	LongestWriteGapSeconds float64 `json:"longest_write_gap_seconds"`
}

func (r result) String() string {
	if r.Error != "" {
		return "not measured: " + r.Error
	}
	return fmt.Sprintf("%s s without writes and %s s without reads in %.0f s; %d of %d acknowledged records lost",
		r.Writes, r.Reads, r.ObservedSeconds, r.Lost, r.Acknowledged)
}

// results has the latest result of each system and row, by their names.
type results map[string]map[string]result

const resultsFile = "results.json"

func loadResults(dir string) (results, error) {
	saved := results{streambusName: {}, kafkaName: {}}
	file := filepath.Join(dir, resultsFile)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return saved, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &saved)
	}
	if err != nil {
		return nil, fmt.Errorf("read the saved results in %s: %w", file, err)
	}
	return saved, nil
}

func (r results) save(dir string) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	file := filepath.Join(dir, resultsFile)
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(file+".tmp", text, 0o644)); err != nil {
		return err
	}
	return os.Rename(file+".tmp", file)
}

func (r results) of(system string, row row) result {
	if found, ok := r[system][row.name]; ok {
		return found
	}
	return result{Error: "no saved result"}
}
