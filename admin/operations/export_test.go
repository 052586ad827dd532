package operations

import (
	"context"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These names serve tables_test.go, which follows results from the steps that compute them into the tables of package cli.

const ShareGroupType = shareGroupType

type ConfigEntry = configEntry

var (
	AddShareStates = addShareStates
	CommonFeatures = commonFeatures
	DiffDefaults   = diffDefaults
	PreviewOf      = previewOf
	QuorumOf       = quorumOf
)

func (c *ClusterDescription) AddControllers() { c.addControllers() }

func (c *ClusterDescription) ClassifyUnhealthy(minISR map[string]int) {
	c.classifyUnhealthy(minISR, nil)
}

func (c *ClusterDescription) Count(topic string, p *kmsg.MetadataResponseTopicPartition) {
	c.count(topic, p)
}

func (o *UpdateFeaturesOptions) Plan(now *Features) (FeatureChanges, error) { return o.plan(now) }

func (t Target) AdminClient(ctx context.Context) (*kadm.Client, *kgo.Client, func(), error) {
	return t.adminClient(ctx)
}
