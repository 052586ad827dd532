package controller

import (
	"slices"
	"testing"
)

func TestMetadataVersionDowngradeNeedsUnchangedRecords(t *testing.T) {
	for _, c := range []struct {
		lower, higher int16
		changed       bool
	}{{32, 33, true}, {31, 32, true}, {30, 31, false}, {29, 30, true}, {23, 29, false}, {22, 29, true}, {17, 22, false}, {7, 33, true}, {33, 33, false}} {
		if got := metadataChanged(c.lower, c.higher); got != c.changed {
			t.Errorf("%d to %d: %v", c.higher, c.lower, got)
		}
	}
}

func TestNodeFeaturesRoundTrip(t *testing.T) {
	if got := ParseFeatures(FormatFeatures(SupportedFeatures())); !slices.Equal(got, SupportedFeatures()) {
		t.Errorf("%v", got)
	}
	if got := ParseFeatures("a=1-2,b,c=,d=1-99999,e=-1,=3-4"); !slices.Equal(got, []FeatureRange{{"a", 1, 2}, {"", 3, 4}}) {
		t.Errorf("%v", got)
	}
}
