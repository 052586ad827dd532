package main

import (
	"slices"
	"testing"
	"time"
)

func at(seconds float64) time.Time {
	return time.Unix(1000, 0).Add(time.Duration(seconds * float64(time.Second)))
}

// served has a success every half second from -5 s to 25 s on each partition, except inside the gaps of the first partitions.
func served(gaps ...[][2]float64) (s successes) {
	gaps = append(gaps, make([][][2]float64, partitionCount)...)
	for p := range s {
		for t := -5.0; t <= 25; t += 0.5 {
			if !slices.ContainsFunc(gaps[p], func(g [2]float64) bool { return g[0] < t && t < g[1] }) {
				s[p] = append(s[p], at(t))
			}
		}
	}
	return s
}

func TestOutage(t *testing.T) {
	type gaps = [][2]float64
	for _, c := range []struct {
		name   string
		served successes
		want   outage
	}{
		{"no gap", served(), outage{}},
		{"gap at the threshold", served(gaps{{3, 4}}), outage{}},
		{"longer gap counts in full", served(gaps{{3, 4.5}}), outage{Seconds: 1.5}},
		{"gaps of a partition add up", served(gaps{{1, 3}, {5, 8}}), outage{Seconds: 5}},
		{"worst partition", served(gaps{{1, 3}}, gaps{{5, 8}}, gaps{{10, 12}}), outage{Seconds: 3}},
		{"time before the start", served(gaps{{-4, 2}}), outage{Seconds: 2}},
		{"success after the end", served(gaps{{15, 22}}), outage{Seconds: 5, Ongoing: true}},
		{"ongoing on another partition", served(gaps{{18, 30}}, gaps{{1, 9}}), outage{Seconds: 8, Ongoing: true}},
		{"never served", successes{}, outage{Seconds: 20, Ongoing: true}},
	} {
		if got := worstOutage(c.served[:], at(0), at(20), time.Second); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

func TestSteadyNeedsWritesReadsAndCommitsForTheWholePeriod(t *testing.T) {
	interrupted := served([][2]float64{{2, 10}})
	for _, h := range []history{
		{writes: interrupted, reads: served(), commits: served()[0]},
		{writes: served(), reads: interrupted, commits: served()[0]},
		{writes: served(), reads: served(), commits: interrupted[0]},
	} {
		if h.steady(at(15), 8*time.Second, time.Second) {
			t.Error("steady 5 s after an outage")
		}
		if !h.steady(at(18), 8*time.Second, time.Second) {
			t.Error("not steady 8 s after an outage")
		}
	}
}

func TestHistoryIgnoresRedeliveriesAndEarlierRows(t *testing.T) {
	h := history{topic: "new", delivered: map[record]bool{}}
	for _, line := range []string{"written new 1 a", "read new 1 a", "read new 1 a", "written old 1 b", "read old 1 b"} {
		if err := h.add(line, at(0)); err != nil {
			t.Fatal(err)
		}
	}
	if len(h.writes[1]) != 1 || len(h.reads[1]) != 1 || !slices.Equal(h.acknowledged, []record{{1, "a"}}) {
		t.Errorf("got %+v, want one write and one read", h)
	}
	if h.add("written new 99 a", at(0)) == nil {
		t.Error("accepted an unknown partition")
	}
}

func TestLongestGapIncludesThoseBelowAnOutage(t *testing.T) {
	for want, s := range map[time.Duration]successes{
		500 * time.Millisecond: served(),
		3 * time.Second:        served([][2]float64{{1, 3}, {5, 7}}, [][2]float64{{-4, 3}}),
		4 * time.Second:        served([][2]float64{{16, 24}}),
	} {
		if got := longestGap(s[:], at(0), at(20)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
