package leader

import (
	"strconv"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// OptionsOf returns a group's options from its configs and the node's configuration.
func OptionsOf(c *config.Config, image *controller.Image, group string) (o Options) {
	set := image.Config(controller.GroupConfig, group)
	number := func(name string) int { return int(config.GroupInt(c, set, name)) }
	o.Options = delivery.Options{
		MaxDeliveries: number("share.delivery.count.limit"),
		MaxInFlight:   number("share.partition.max.record.locks"),
		LockFor:       time.Duration(number("share.record.lock.duration.ms")) * time.Millisecond,
		Renew:         config.GroupText(set, "share.renew.acknowledge.enable") != "false",
		OrderByKey:    config.OrdersByKey(set),
	}
	o.Backoff, o.MaxBackoff = config.RedeliveryBackoff(set)
	if o.Backoff > 0 {
		o.MaxWaiting = maxWaiting(c, image)
	}
	o.Letters = image.Features()[controller.ShareVersion] >= 2 && config.GroupText(set, "errors.deadletterqueue.topic.name") != ""
	o.ReadCommitted = config.GroupText(set, "share.isolation.level") == "read_committed"
	o.Begin.Earliest, o.Begin.Ago = config.ParseReset(config.GroupText(set, "share.auto.offset.reset"))
	return o
}

// segmentBytesPerWaitingRecord leaves room for a snapshot, which must fit into a segment of __share_group_state. A waiting
// record takes up to 40 bytes there, and so does a locked one.
const segmentBytesPerWaitingRecord = 80

// maxWaiting returns the limit on a share partition's records in backoff.
func maxWaiting(c *config.Config, image *controller.Image) int {
	limit := c.Int("group.share.partition.max.backoff.records")
	if segmentBytes, err := strconv.Atoi(config.Canonical(image.Config(controller.TopicConfig, kafkaproto.ShareGroupsTopic), "segment.bytes")); err == nil {
		return min(limit, max(1, segmentBytes/segmentBytesPerWaitingRecord))
	}
	return limit
}
