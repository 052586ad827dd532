package main

// The saved rounds of a headline run.

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

const resultsFile = "headline.json"

type headlineResults struct {
	Conditions string
	SyncMillis float64
	Builds     map[string]string // by system
	Loads      map[string]*loadResult
}

// loadResult has the rounds and the error of each system.
type loadResult struct {
	Rounds   map[string][]values
	Failures map[string]string
}

func loadHeadline(dir string) (*headlineResults, error) {
	text, err := os.ReadFile(filepath.Join(dir, resultsFile))
	if err != nil {
		return nil, err
	}
	r := new(headlineResults)
	return r, json.Unmarshal(text, r)
}

// resumeHeadline returns the results that dir already has, so that a run can continue, or add loads, systems and rounds.
func resumeHeadline(dir, conditions string) (*headlineResults, error) {
	r, err := loadHeadline(dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return &headlineResults{Conditions: conditions, Builds: map[string]string{}, Loads: map[string]*loadResult{}}, nil
	case err != nil:
		return nil, fmt.Errorf("read the results in %s: %w", dir, err)
	case r.Conditions != conditions:
		return nil, fmt.Errorf("%s has results from different conditions; choose another directory:\n%s", dir, r.Conditions)
	}
	return r, nil
}

// setBuild records the program of a system, and discards the results of any other. It reports whether there was another.
func (r *headlineResults) setBuild(system, build string) (replaced bool) {
	previous, known := r.Builds[system]
	r.Builds[system] = build
	if !known || previous == build {
		return false
	}
	for _, result := range r.Loads {
		delete(result.Rounds, system)
		delete(result.Failures, system)
	}
	return true
}

// load returns the result of a load, which it adds if necessary.
func (r *headlineResults) load(name string) *loadResult {
	if r.Loads[name] == nil {
		r.Loads[name] = &loadResult{Rounds: map[string][]values{}, Failures: map[string]string{}}
	}
	return r.Loads[name]
}

func (r *headlineResults) save(dir string) error {
	text, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	file := filepath.Join(dir, resultsFile)
	err = errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(file+".tmp", text, 0o644))
	if err != nil {
		return err
	}
	return os.Rename(file+".tmp", file)
}

func (r *loadResult) series(system, figure string) (rounds []float64) {
	if r == nil {
		return nil
	}
	for _, v := range r.Rounds[system] {
		x, ok := v[figure]
		if ok {
			rounds = append(rounds, x)
		}
	}
	return rounds
}

func (r *headlineResults) series(row headlineRow, system string) []float64 {
	return r.Loads[row.load].series(system, row.figure)
}
