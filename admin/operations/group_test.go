package operations

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
)

// reset commits offsets and fails the test if it can't.
func reset(t *testing.T, target Target, group string, to ResetTo, topics ...string) *OffsetReset {
	t.Helper()
	selections, err := ParseSelections(topics)
	if err != nil {
		t.Fatal(err)
	}
	r, err := ResetOffsets(t.Context(), target, ResetOffsetsOptions{Groups: []string{group}, Topics: selections, To: to, Execute: true})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestGroupsAreListedByStateAndType(t *testing.T) {
	target := fake(t, kfake.NumBrokers(3), kfake.SeedTopics(1, "a"))
	for _, g := range []string{"b", "a", "c"} {
		reset(t, target, g, ResetTo{Earliest: true}, "a")
	}
	for _, c := range []struct {
		o    ListGroupsOptions
		want string
	}{
		{ListGroupsOptions{}, "a b c"},
		{ListGroupsOptions{States: []string{"empty", "STABLE"}, Types: []string{"Classic"}}, "a b c"},
		{ListGroupsOptions{States: []string{"stable"}}, ""},
		{ListGroupsOptions{Types: []string{"share"}}, ""},
	} {
		list, err := ListGroups(t.Context(), target, c.o)
		var names []string
		for _, g := range list {
			names = append(names, g.Group)
		}
		if got := strings.Join(names, " "); err != nil || got != c.want {
			t.Errorf("%+v: got %q, %v, want %q", c.o, got, err, c.want)
		}
	}
	for _, o := range []ListGroupsOptions{{States: []string{"x"}}, {Types: []string{""}}} {
		if _, err := ListGroups(t.Context(), target, o); !isUsage(err) {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

func TestInvalidResetsAreUsageErrors(t *testing.T) {
	one := []PartitionSelection{{Topic: "a"}}
	for name, o := range map[string]ResetOffsetsOptions{
		"no group":       {Topics: one, To: ResetTo{Latest: true}},
		"group and all":  {Groups: []string{"g"}, AllGroups: true, Topics: one, To: ResetTo{Latest: true}},
		"no scenario":    {Groups: []string{"g"}, Topics: one},
		"two scenarios":  {Groups: []string{"g"}, Topics: one, To: ResetTo{Latest: true, Offset: "1"}},
		"no scope":       {Groups: []string{"g"}, To: ResetTo{Latest: true}},
		"two scopes":     {Groups: []string{"g"}, Topics: one, AllTopics: true, To: ResetTo{Latest: true}},
		"not a number":   {Groups: []string{"g"}, Topics: one, To: ResetTo{Offset: "x"}},
		"not a time":     {Groups: []string{"g"}, Topics: one, To: ResetTo{Datetime: "x"}},
		"not a duration": {Groups: []string{"g"}, Topics: one, To: ResetTo{Duration: "x"}},
	} {
		if _, err := ResetOffsets(t.Context(), Target{}, o); !isUsage(err) {
			t.Errorf("%s: got %v, want a usage error", name, err)
		}
	}
}

func TestDurationsAreThoseOfJava(t *testing.T) {
	for s, want := range map[string]time.Duration{
		"PT15M": 15 * time.Minute, "P1D": 24 * time.Hour, "P1DT2H3M4.5S": 26*time.Hour + 3*time.Minute + 4500*time.Millisecond,
		"pt1h": time.Hour, "-PT1H": -time.Hour, "PT-1H": -time.Hour, "15m": 15 * time.Minute, "PT0S": 0,
	} {
		if got, err := parseISODuration(s); err != nil || got != want {
			t.Errorf("%s: got %v, %v, want %v", s, got, err, want)
		}
	}
	for _, s := range []string{"", "P", "PT", "P1H", "1D", "PT1D", "P1DT", "PT1", "PT1MS", "PT5US", "P99999999D", "P1MT1M", "-15m"} {
		if got, err := parseISODuration(s); !isUsage(err) {
			t.Errorf("%q: got %v, %v, want a usage error", s, got, err)
		}
	}
}
