package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/objstore"
)

func TestCommandOutlastsOnlyAShortOutage(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		bucket := objstore.NewMem(env.System().Clock)
		var warnings strings.Builder
		ctx, outages := watchOutages(t.Context(), &warnings)
		defer outages.cancel(nil)
		s, err := outages.add(ctx, bucket.Store("", objstore.Options{Env: env.System(), Attempts: 4}))
		if err != nil {
			t.Fatal(err)
		}
		for _, outage := range []time.Duration{maxOutage * 3 / 4, maxOutage * 3 / 4, 100 * maxOutage} {
			began := time.Now()
			bucket.SetNetwork(time.Hour, 0)
			time.AfterFunc(outage, func() { bucket.SetNetwork(0, 0) })
			err := objstore.Each(ctx, slices.Values(slices.Repeat([]string{"a"}, 1000)), s.Delete)
			if took := time.Since(began); (err != nil) != (outage > maxOutage) || took > maxOutage+time.Minute {
				t.Errorf("an outage of %v took %v: %v", outage, took, err)
			}
		}
		if !strings.Contains(warnings.String(), "timed out") {
			t.Errorf("warnings: %q", warnings.String())
		}
	})
}
