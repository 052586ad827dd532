package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// shares has the requests' time by cause and detail.
type shares map[cause]map[string]time.Duration

// divide gives each moment of each request to the first cause that applies on any node. A trace does not tell which goroutines a request
// waits for, so this overstates the first causes by the share of time that they take anyway.
func divide(requests []interval, all []activity) shares {
	s := shares{}
	for _, r := range requests {
		var during []activity
		moments := []int64{r.from, r.to}
		for _, a := range all {
			if a.from < r.to && a.to > r.from {
				during = append(during, a)
				moments = append(moments, max(a.from, r.from), min(a.to, r.to))
			}
		}
		slices.Sort(moments)
		for i, to := range moments[1:] {
			first := activity{interval: interval{moments[i], to}, cause: idle}
			for _, a := range during {
				if a.from <= first.from && a.to >= first.to && a.cause < first.cause {
					first.cause, first.detail = a.cause, a.detail
				}
			}
			if s[first.cause] == nil {
				s[first.cause] = map[string]time.Duration{}
			}
			s[first.cause][first.detail] += first.length()
		}
	}
	return s
}

func printShares(s shares, requests int) {
	fmt.Println("Mean time of the slowest percent:")
	for c := range idle + 1 {
		var total time.Duration
		for _, d := range s[c] {
			total += d
		}
		fmt.Printf("%9s  %s\n", millis(total/time.Duration(requests)), c)
		details := slices.SortedFunc(maps.Keys(s[c]), func(a, b string) int { return cmp.Compare(s[c][b], s[c][a]) })
		for _, detail := range details[:min(len(details), 3)] {
			if mean := s[c][detail] / time.Duration(requests); detail != "" && mean >= 100*time.Microsecond {
				fmt.Printf("%9s  %9s  %s\n", "", millis(mean), detail)
			}
		}
	}
}
