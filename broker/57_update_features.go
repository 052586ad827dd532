package broker

// UpdateFeatures (key 57): sets finalized feature levels (KIP-584)
//
// Versions: 0-2. The upgrade type, which allows a downgrade, and validateOnly from 1.
//
// Behaviour:
//   - The active controller applies all updates of a request or none (controller/features_update.go).
//   - After an import, levels that would prevent the rollback are rejected (node/import_features.go).
//   - In versions 0-1, a successful response also has an entry for each feature.
//   - Version 0 cannot downgrade, because its allowDowngrade field is ignored, as in Kafka 4.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

func handleUpdateFeatures(s *Server, r *request) {
	req := r.req.(*kmsg.UpdateFeaturesRequest)
	command := controller.UpdateFeatures{ValidateOnly: req.Version >= 1 && req.ValidateOnly}
	for i := range req.FeatureUpdates {
		u := &req.FeatureUpdates[i]
		update := controller.FeatureUpdate{Name: u.Feature, Level: u.MaxVersionLevel, Type: controller.Upgrade}
		if req.Version >= 1 {
			update.Type = controller.UpgradeType(u.UpgradeType)
		}
		command.Updates = append(command.Updates, update)
	}
	if s.node.checkFeatures != nil {
		if err := s.node.checkFeatures(command.Updates); err != nil {
			r.fail(err)
			return
		}
	}
	if _, err := submit[any](s, command, req.TimeoutMillis); err != nil {
		r.fail(err)
		return
	}
	resp := kmsg.NewPtrUpdateFeaturesResponse()
	for i := range req.FeatureUpdates {
		entry := kmsg.NewUpdateFeaturesResponseResult()
		entry.Feature, entry.ErrorMessage = req.FeatureUpdates[i].Feature, kmsg.StringPtr("NONE") // Kafka's text for no error
		resp.Results = append(resp.Results, entry)
	}
	r.reply(resp)
}
