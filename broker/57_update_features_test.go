package broker

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

func updateFeatures(version int16, updates ...kmsg.UpdateFeaturesRequestFeatureUpdate) *kmsg.UpdateFeaturesRequest {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.Version, req.TimeoutMillis, req.FeatureUpdates = version, 5000, updates
	return req
}

func featureUpdate(name string, level int16, kind controller.UpgradeType) kmsg.UpdateFeaturesRequestFeatureUpdate {
	u := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
	u.Feature, u.MaxVersionLevel, u.UpgradeType = name, level, int8(kind)
	u.AllowDowngrade = kind != controller.Upgrade
	return u
}

func TestFeaturesAreUpdatedAllOrNone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		c := b.dial()
		level := func() int16 { return b.quorum.Image().Features()[controller.EligibleReplicas] }
		for version := range int16(3) {
			resp := roundTrip[*kmsg.UpdateFeaturesResponse](c, updateFeatures(version,
				featureUpdate(controller.EligibleReplicas, 0, controller.SafeDowngrade), featureUpdate("nothing", 1, controller.Upgrade)))
			mustBeCode(t, "a feature that nobody has", resp.ErrorCode, kafkaproto.ErrInvalidUpdateVersion)
			if level() != 1 || len(resp.Results) != 0 || resp.ErrorMessage == nil || !strings.HasPrefix(*resp.ErrorMessage, "The update failed for all features") {
				t.Errorf("v%d: level %d, %+v", version, level(), resp)
			}
			resp = roundTrip[*kmsg.UpdateFeaturesResponse](c, updateFeatures(version, featureUpdate(controller.EligibleReplicas, 0, controller.SafeDowngrade)))
			if version == 0 { // version 0 cannot downgrade
				mustBeCode(t, "version 0", resp.ErrorCode, kafkaproto.ErrInvalidUpdateVersion)
				continue
			}
			if resp.ErrorCode != 0 || level() != 0 || (len(resp.Results) == 1) != (version == 1) {
				t.Errorf("v%d: level %d, %+v", version, level(), resp)
			}
			resp = roundTrip[*kmsg.UpdateFeaturesResponse](c, updateFeatures(version, featureUpdate(controller.EligibleReplicas, 1, controller.Upgrade)))
			if resp.ErrorCode != 0 || level() != 1 {
				t.Errorf("v%d: level %d, %+v", version, level(), resp)
			}
		}
	})
}

func TestAFeatureUpdateCanBeTriedWithoutChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		req := updateFeatures(2, featureUpdate(controller.EligibleReplicas, 0, controller.UnsafeDowngrade))
		req.ValidateOnly = true
		resp := roundTrip[*kmsg.UpdateFeaturesResponse](b.dial(), req)
		if level := b.quorum.Image().Features()[controller.EligibleReplicas]; resp.ErrorCode != 0 || level != 1 {
			t.Errorf("level %d, %+v", level, resp)
		}
	})
}
