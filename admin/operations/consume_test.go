package operations

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestMalformedOffsetsPartitionsAndTimesAreUsageErrors(t *testing.T) {
	for _, s := range []string{"", "first", "1.5", "--3", "99999999999999999999"} {
		if _, err := ParseStart(s); !isUsage(err) {
			t.Errorf("offset %q: got %v", s, err)
		}
	}
	for _, s := range []string{"x", "-1", "3-1", "1-", "0-99999999", "1.5"} {
		if _, err := ParsePartitions([]string{s}); !isUsage(err) {
			t.Errorf("partition %q: got %v", s, err)
		}
	}
	for _, s := range []string{"", "yesterday", "-5", "-5m"} {
		if _, err := StartAtTime(s, time.Now()); !isUsage(err) {
			t.Errorf("time %q: got %v", s, err)
		}
	}
}

func TestTimesAreReadInEveryNotation(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	for s, want := range map[string]int64{
		"1700000000000":               1_700_000_000_000,
		"2023-11-14T22:13:20Z":        1_700_000_000_000,
		"2023-11-14T23:13:20.5+01:00": 1_700_000_000_500,
		"15m":                         1_700_000_000_000 - 15*60_000,
		"1h30m":                       1_700_000_000_000 - 90*60_000,
		now.Local().Format("2006-01-02T15:04:05"): 1_700_000_000_000,
	} {
		if got, err := parseTime(s, now); err != nil || got.UnixMilli() != want {
			t.Errorf("%s: got %d, %v, want %d", s, got.UnixMilli(), err, want)
		}
	}
}

func TestRangesNeedOnlyTheirOwnLeaders(t *testing.T) {
	list := func(context.Context, ...string) (kadm.ListedOffsets, error) {
		return kadm.ListedOffsets{"a": {0: {}, 1: {Err: kerr.LeaderNotAvailable}}}, nil
	}
	for partition, want := range map[int32]error{0: nil, 1: kerr.LeaderNotAvailable} {
		o := ReadOptions{Topic: "a", Ranges: map[int32]OffsetRange{partition: {End: NoEnd}}}
		if _, err := listOffsets(t.Context(), o, list); !errors.Is(err, want) {
			t.Errorf("partition %d: %v", partition, err)
		}
	}
}
