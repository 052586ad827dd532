package operations

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

func TestInvalidFeatureLevelsAreUsageErrors(t *testing.T) {
	now := &Features{Features: []Feature{{"a", 3, 2, 7}}}
	for _, bad := range []string{"", "=1", "a=", "a=x", "a=-1", "a=40000"} {
		o := UpdateFeaturesOptions{Levels: []string{bad}}
		if got, err := o.plan(now); !isUsage(err) {
			t.Errorf("%q: %v, %v", bad, got, err)
		}
	}
	for _, o := range []UpdateFeaturesOptions{{Levels: []string{"a", "a=4"}}, {Levels: []string{"a"}, Downgrade: true}} {
		if got, err := o.plan(now); !isUsage(err) {
			t.Errorf("%v: %v, %v", o, got, err)
		}
	}
	o := UpdateFeaturesOptions{Levels: []string{"a", "b=1"}, DryRun: true}
	if got, err := o.plan(now); err != nil || fmt.Sprint(got) != "[{a 3 7 would change} {b 0 1 would change}]" {
		t.Errorf("%v, %v", got, err)
	}
}

func TestLevelsAreSetByOneRequest(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	var requested []string
	errorCode := int16(0)
	c.ControlKey(int16(kmsg.UpdateFeatures), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		r := req.(*kmsg.UpdateFeaturesRequest)
		for _, u := range r.FeatureUpdates {
			requested = append(requested, fmt.Sprint(u.Feature, " ", u.MaxVersionLevel, " ", u.UpgradeType, " ", r.ValidateOnly))
		}
		resp := r.ResponseKind().(*kmsg.UpdateFeaturesResponse)
		resp.ErrorCode = errorCode
		return resp, nil, true
	})
	target := Target{Bootstrap: c.ListenAddrs()}
	for _, o := range []UpdateFeaturesOptions{
		{Levels: []string{"x=1", "y=2"}},
		{Levels: []string{"x=1"}, Downgrade: true, DryRun: true},
		{Levels: []string{"x=1"}, Downgrade: true, Unsafe: true},
	} {
		if _, err := UpdateFeatures(t.Context(), target, o); err != nil {
			t.Errorf("%v: %v", o, err)
		}
	}
	if want := "[x 1 1 false y 2 1 false x 1 2 true x 1 3 false]"; fmt.Sprint(requested) != want {
		t.Errorf("asked %v", requested)
	}
	errorCode = kerr.InvalidUpdateVersion.Code
	if changes, err := UpdateFeatures(t.Context(), target, UpdateFeaturesOptions{Levels: []string{"x=1"}}); changes != nil || !errors.Is(err, kerr.InvalidUpdateVersion) {
		t.Errorf("refused: %v, %v", changes, err)
	}
}

func TestFeatureErrorOfOlderKafkaIsReported(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.MaxVersions(kversion.V3_9_0()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.UpdateFeatures), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp := req.ResponseKind().(*kmsg.UpdateFeaturesResponse)
		resp.Results = []kmsg.UpdateFeaturesResponseResult{{Feature: "x", ErrorCode: kerr.InvalidUpdateVersion.Code}}
		return resp, nil, true
	})
	changes, err := UpdateFeatures(t.Context(), Target{Bootstrap: c.ListenAddrs()}, UpdateFeaturesOptions{Levels: []string{"x=1"}})
	if changes != nil || !errors.Is(err, kerr.InvalidUpdateVersion) {
		t.Errorf("got %v, %v", changes, err)
	}
}
