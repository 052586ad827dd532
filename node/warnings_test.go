package node

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
)

func TestMinISRPropertyWithoutEffectIsLogged(t *testing.T) {
	for stored, wantsWarning := range map[string]bool{"": true, "1": true, "3": false} {
		c, _, err := config.Load(config.Sources{Set: []string{"min.insync.replicas=3"}})
		if err != nil {
			t.Fatal(err)
		}
		events := []controller.Event{
			&controller.FeatureChanged{Name: controller.EligibleReplicas, Level: 1},
			&controller.FeatureChanged{Name: controller.StreambusVersion, Level: controller.MinISRLevel},
		}
		if stored != "" {
			events = append(events, &controller.ConfigChanged{Resource: controller.ConfigResource{Kind: controller.BrokerConfig}, Key: "min.insync.replicas", Value: &stored})
		}
		image, changes, err := controller.NewImage().Replay(events)
		if err != nil {
			t.Fatal(err)
		}
		var logged strings.Builder
		newOverrideWarnings(slog.New(slog.NewTextHandler(&logged, nil)), c).apply(image, changes)
		if strings.Contains(logged.String(), "config set broker --default min.insync.replicas=3") != wantsWarning {
			t.Errorf("with the cluster default %q, the log is %q", stored, logged.String())
		}
	}
}
