package main

import (
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func everydayFixture() everydayResults {
	r := everydayResults{Conditions: "conditions", SyncMillis: 1, Sides: map[string]sideResults{}}
	for side, rate := range map[string]float64{onKafka: 1000, onNever: 2000, onAdaptive: 1500, onAlways: 500} {
		r.Sides[side] = sideResults{}
		for _, w := range workloads {
			v := values{recordsSec: rate}
			if w.client == ownDriver {
				v = values{p50: 1000 / rate, p99: 1200 / rate}
			}
			r.Sides[side][w.name()] = slices.Repeat([]values{v}, minEverydayRounds)
		}
	}
	return r
}

func TestEverydayIsPublishedOnlyFromCompleteRuns(t *testing.T) {
	f := newHeadlineFixture(t)
	publish := func(run string, r everydayResults) error {
		if err := r.save(filepath.Join(f.results, run)); err != nil {
			t.Fatal(err)
		}
		return publishEveryday(f.checkout, f.results)
	}
	partial := everydayFixture()
	delete(partial.Sides[onKafka], "commit/librdkafka")
	errs := []error{publish("racks", everydayFixture()), publish("cloud", everydayFixture()), publish("journal", partial)}
	if slices.Contains(errs, nil) || f.read(readmePath) != unpublished {
		t.Fatalf("incomplete results were published: %v", errs)
	}
	if err := publish("journal", everydayFixture()); err != nil {
		t.Fatal(err)
	}
	const want = "| Send and wait | 1,000/s; 1,000/s | 2.00x; 2.00x | 1.50x; 1.50x | **0.50x**; **0.50x** |\n"
	for page, tables := range map[string]int{readmePath: 1, manualPath: 1, detailsPath: 2} {
		text := f.read(page)
		if strings.Count(text, want) != tables {
			t.Errorf("want %q %d times in %s:\n%s", want, tables, page, text)
		}
		if strings.Contains(text, "Commit each record") == (page == readmePath) {
			t.Errorf("all pages but the README must have every workload, but %s is:\n%s", page, text)
		}
	}
}

func TestEverydayNamesTheMissedTargets(t *testing.T) {
	rows, err := everydayPlan{rows: "commit/Java|steady", sides: onKafka, nodes: 1, nodeDirs: []string{"."}}.choose(fullPlan)
	if err != nil {
		t.Fatal(err)
	}
	const want = "- Missed by a factor of 1.20 in commit/Java: `adaptive` at 90% of `never`.\n" +
		"- Missed by a factor of 1.18 in steady/own: median of `always` within 1.2 syncs of `never`.\n"
	if got := everydayFixture().misses(rows); got != want {
		t.Errorf("got\n%s", got)
	}
}

func TestLinkAcrossRacksAddsItsRoundTrip(t *testing.T) {
	const roundTrip = 20 * time.Millisecond
	backend, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer backend.Close()
	go func() {
		if c, err := backend.Accept(); err == nil {
			_, _ = io.CopyN(c, c, 4)
			c.Close()
		}
	}()
	link, err := listenAcrossRacks(backend.Addr().String(), roundTrip)
	if err != nil {
		t.Fatal(err)
	}
	defer link.Close()
	c, err := net.Dial("tcp", link.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	began := time.Now()
	_, _ = io.WriteString(c, "ping")
	echo, err := io.ReadAll(c)
	if took := time.Since(began); string(echo) != "ping" || took < roundTrip {
		t.Errorf("got %q, %v after %s", echo, err, took)
	}
}
