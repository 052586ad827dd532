package main

// Saved results, from which the headline is written. Its rows can therefore be measured in separate runs.

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// savedRow is the content of a row's file.
type savedRow struct {
	Conditions string
	Pairs      [][columns]values
}

func resultFile(dir, row string) string { return filepath.Join(dir, row+".json") }

// saveResult replaces the row's saved result. After a failure it removes it, so that an older one is not published in its place.
func saveResult(dir, conditions string, o outcome) error {
	if o.err != nil {
		return ignoreGone(os.Remove(resultFile(dir, o.row.name)))
	}
	return saveJSON(dir, o.row.name, savedRow{conditions, o.pairs})
}

func saveJSON(dir, name string, result any) error {
	text, err := json.MarshalIndent(result, "", " ")
	if err != nil {
		return fmt.Errorf("save %s: %w", name, err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(resultFile(dir, name), text, 0o644)
}

// loadResults returns the saved outcomes of rows, leaving out those without one, and the conditions that all of them must share.
func loadResults(dir string, rows []row) (outcomes []outcome, conditions string, err error) {
	for _, r := range rows {
		text, err := os.ReadFile(resultFile(dir, r.name))
		if os.IsNotExist(err) {
			continue
		}
		var saved savedRow
		if err == nil {
			err = json.Unmarshal(text, &saved)
		}
		if err != nil {
			return nil, "", fmt.Errorf("saved result of %s: %w", r.name, err)
		}
		if len(outcomes) > 0 && saved.Conditions != conditions {
			return nil, "", fmt.Errorf("%s and %s were measured under different conditions; run one again:\n%s\n%s",
				outcomes[0].row.name, r.name, conditions, saved.Conditions)
		}
		conditions = saved.Conditions
		outcomes = append(outcomes, outcome{row: r, pairs: saved.Pairs})
	}
	return outcomes, conditions, nil
}
