package deadletter

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestWriteRetriesUntilCreatedTopicAppears(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cfg, _, err := config.Load(config.Sources{Set: []string{"errors.deadletterqueue.auto.create.topics.enable=true"}})
		if err != nil {
			t.Fatal(err)
		}
		topic := "dlq.orders"
		image, _, err := controller.NewImage().Replay([]controller.Event{
			&controller.ConfigChanged{Resource: controller.ConfigResource{Kind: controller.GroupConfig, Name: "g"}, Key: topicKey, Value: &topic},
		})
		if err != nil {
			t.Fatal(err)
		}
		start := time.Now() // the bubble's clock is exact
		var attempts []int
		s := &Sender{
			Clock: bubble.Env(t).Clock, Config: cfg, Ending: t.Context(), Image: func() *controller.Image { return image },
			Submit: func(context.Context, controller.Command) (any, error) {
				attempts = append(attempts, int(time.Since(start).Seconds()))
				return []controller.CreateTopicResult{{}}, nil
			},
		}
		if err := s.write(&letterBatch{key: shares.Key{Group: "g"}}); !errors.Is(err, errMetadataBehind) {
			t.Errorf("got %v", err)
		}
		if want := []int{0, 1, 3, 7, 15}; !slices.Equal(attempts, want) {
			t.Errorf("attempts after %d seconds, want %d", attempts, want)
		}
	})
}
