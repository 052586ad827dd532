package main

import (
	"maps"
	"slices"
	"testing"
	"time"
)

func TestKernelTimeSurvivesExitingThreads(t *testing.T) {
	before := cpuReading{broker: 10, kernel: map[int]time.Duration{3: 100, 4: 900}}
	after := cpuReading{broker: 30, kernel: map[int]time.Duration{3: 105, 5: 2}}
	if got := after.since(before); got != (usage{broker: 20, kernel: 7}) {
		t.Errorf("got %+v", got)
	}
}

func TestSerialSharesIncludeCallees(t *testing.T) {
	const write, sync = "x/log.(*writer).writeGroup", "x/log.(*syncer).run"
	got := serialShares("\n\t1 copy\n\t2 " + write + "\n\t3 " + sync + "\n\n\n\t3 " + sync + "\n\n\n\t4 read\n\n\n\t5 crc\n\n")
	if want := (map[string]float64{write: 25, sync: 50}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestOverridesApplyToOneSide(t *testing.T) {
	s := settings{streambus: "new", overrides: overrides{properties: []string{"a=1"}}, beforeOverrides: overrides{env: []string{"B=2"}}}
	for side, want := range map[string][]string{stockSide: {"new", "--set", "a=1"}, earlier + stockSide: {"env", "B=2", "new"}} {
		with, name := s.forSide(side)
		if got := with.overrides.command(with.streambus, nil).Args; name != stockSide || !slices.Equal(got, want) {
			t.Errorf("%s: got %s, %q", side, name, got)
		}
	}
}
