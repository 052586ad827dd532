package partition

import (
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

func TestHangingStoreDelaysOnlyTieredReplicas(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startClusterWith(t, objstore.NewMem(env.System().Clock), "always", "remote.log.storage.system.enable=true",
			"num.replica.fetchers=1", "replica.fetch.max.bytes=5000")
		tiered, plain := part(c.topic("t", 1, tieredBySize...), 0), part(c.topic("plain", 1), 0)
		for range 100 {
			for _, id := range []kafkaproto.TopicPartition{tiered, plain} {
				c.mustProduce(id, strings.Repeat("x", 1000))
			}
		}
		c.onlyStored(1, tiered)
		c.nodes[3].crash(true)
		c.nodes[3].mem = env.NewMem()
		c.bucket.SetNetwork(time.Hour, 0)
		c.nodes[3].start()
		time.Sleep(3 * time.Second)
		if len(c.state(plain).ISR) != 3 || len(c.state(tiered).ISR) != 2 || c.state(plain).Leader != c.state(tiered).Leader {
			t.Errorf("the ordinary partition is %+v, the tiered one %+v", c.state(plain), c.state(tiered))
		}
		time.Sleep(5 * time.Minute) // the first download fails
		c.bucket.SetNetwork(50*time.Millisecond, 0)
		time.Sleep(5 * time.Minute)
		c.inSync(tiered, 3)
	})
}
