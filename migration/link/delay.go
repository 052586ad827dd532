package link

// A link copies the records of a delayed topic before they are due, so that a failover loses none. The mirror gets the same config and the
// same timestamps, and delays its own consumers.

import (
	"fmt"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
)

// enforcesDelays reports whether this cluster's feature level supports delayed delivery, so that it may store records
// that are not due.
func enforcesDelays(image *controller.Image) bool {
	return image.Features()[controller.StreambusVersion] >= controller.DeliveryDelayLevel
}

// adaptDelay adapts a mirror's configs to a cluster that cannot enforce delays: it rejects a positive delay, and
// removes a delay of 0.
func adaptDelay(configs map[string]string, image *controller.Image) error {
	if enforcesDelays(image) {
		return nil
	}
	if config.DeliveryDelay(configs) > 0 {
		return fmt.Errorf("the topic has %s: run `streambus feature upgrade %s=%d` on this cluster",
			config.DeliveryDelayKey, controller.StreambusVersion, controller.DeliveryDelayLevel)
	}
	delete(configs, config.DeliveryDelayKey)
	return nil
}
