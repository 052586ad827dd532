package kafkaimport

import (
	"crypto/sha256"
	"errors"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/security"
)

// The origin of a cluster is Kafka's metadata at the import. For a rollback, all nodes must have the same one, although their own copies of
// Kafka's log may end at different offsets. So it is part of the cluster's metadata: a snapshot, as the only config of a resource that no
// request can name. It has digests in place of the values of configs, and no secrets of users.

const originKey = "metadata"

// WithOrigin returns an image that has itself as its origin.
func WithOrigin(img *controller.Image) (*controller.Image, error) {
	var events []controller.Event
	for _, event := range img.Events() {
		switch e := event.(type) {
		case *controller.TokenChanged:
			continue
		case *controller.ScramSet:
			event = &controller.ScramSet{User: e.User, Credential: security.ScramCredential{Salt: e.Credential.Salt}}
		case *controller.ConfigChanged:
			value := digest(*e.Value)
			event = &controller.ConfigChanged{Resource: e.Resource, Key: e.Key, Value: &value}
		}
		events = append(events, event)
	}
	origin, _, err := controller.NewImage().Replay(events)
	if err != nil {
		return nil, err
	}
	var snapshot strings.Builder
	if err := origin.WriteSnapshot(&snapshot); err != nil {
		return nil, err
	}
	value := snapshot.String()
	img, _, err = img.Replay([]controller.Event{
		&controller.ConfigChanged{Resource: controller.ConfigResource{Kind: controller.OriginConfig}, Key: originKey, Value: &value},
	})
	return img, err
}

// Origin returns what WithOrigin has added to an earlier image of the cluster.
func Origin(img *controller.Image) (*controller.Image, error) {
	snapshot, ok := img.Config(controller.OriginConfig, "")[originKey]
	if !ok {
		return nil, errors.New("this cluster was not imported from a Kafka in KRaft mode: to return to one with ZooKeeper, " +
			"stop StreamBus and start Kafka, which loses the new records")
	}
	return controller.ReadSnapshot(strings.NewReader(snapshot))
}

func digest(value string) string {
	sum := sha256.Sum256([]byte(value))
	return string(sum[:8])
}
