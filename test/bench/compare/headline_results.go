package main

// The saved pairs of a headline run.

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

const (
	resultsFile = "headline.json"

	// maxOthersPercent is the share of the machine that the idle systems may use in a round that counts.
	maxOthersPercent = 10
)

type headlineResults struct {
	Conditions string
	Systems    []string // the last is the reference of the ratios
	Builds     []string // of the systems
	SyncMillis float64
	WarmUps    []string          // how each ended
	Loads      map[string][]pair // including the discarded ones

	maxDrift float64
}

// pair has one round of each system of a load, which may be more than two.
type pair struct {
	Rounds map[string]values
	Drift  float64 // how much longer its slowest calibration took than its fastest; 0 for a load that runs once
}

func loadHeadline(dir string, maxDrift float64) (*headlineResults, error) {
	text, err := os.ReadFile(filepath.Join(dir, resultsFile))
	if err != nil {
		return nil, err
	}
	r := &headlineResults{maxDrift: maxDrift}
	return r, json.Unmarshal(text, r)
}

// resumeHeadline returns the results that dir already has, so that a run can continue, or add loads and pairs.
func resumeHeadline(dir string, wanted headlineResults) (*headlineResults, error) {
	r, err := loadHeadline(dir, wanted.maxDrift)
	switch {
	case errors.Is(err, os.ErrNotExist):
		wanted.Loads = map[string][]pair{}
		return &wanted, nil
	case err != nil:
		return nil, fmt.Errorf("read the results in %s: %w", dir, err)
	case r.Conditions != wanted.Conditions:
		return nil, fmt.Errorf("%s has results from different conditions; choose another directory:\n%s", dir, r.Conditions)
	case !slices.Equal(r.Systems, wanted.Systems) || !slices.Equal(r.Builds, wanted.Builds):
		return nil, fmt.Errorf("%s has results of other systems or binaries, %v with %v; choose another directory", dir, r.Systems, r.Builds)
	}
	return r, nil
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

// accepted returns the pairs of a load in which the machine was steady, and the idle systems were idle.
func (r *headlineResults) accepted(load string) []pair {
	return slices.DeleteFunc(slices.Clone(r.Loads[load]), func(p pair) bool {
		for _, v := range p.Rounds {
			if v[othersCPU] > maxOthersPercent {
				return true
			}
		}
		return p.Drift > r.maxDrift
	})
}

// series returns a system's figure in each accepted pair, and its ratio to the reference's in that pair.
func (r *headlineResults) series(load, figure, system string) (rounds, ratios []float64) {
	const minReference = 0.01 // a smaller figure is noise in all units
	for _, p := range r.accepted(load) {
		x, ok := p.Rounds[system][figure]
		if !ok {
			continue
		}
		rounds = append(rounds, x)
		reference := p.Rounds[r.Systems[len(r.Systems)-1]][figure]
		if reference >= minReference {
			ratios = append(ratios, x/reference)
		}
	}
	if len(ratios) < len(rounds) {
		ratios = nil
	}
	return rounds, ratios
}
