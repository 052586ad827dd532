package link_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestPairedSwitchesKeepEveryWriteOnce(t *testing.T) {
	t.Parallel()
	east := startSource(t)
	west := startCluster(t, 1)
	west.pairWith(east)
	producer := west.client() // the standby redirects it
	west.produce(producer, "first=0")
	written := []string{"first=0"}
	for _, next := range []*cluster{west, east, west} {
		ctx := next.context()
		switched := make(chan struct{})
		var writer sync.WaitGroup
		var err error
		writer.Go(func() {
			for last := false; !last && err == nil; {
				select {
				case <-switched:
					last = true
				case <-time.After(2 * time.Millisecond):
				}
				value := fmt.Sprint(len(written))
				written = append(written, "k="+value)
				err = producer.ProduceSync(ctx, kgo.KeyStringRecord("k", value)).FirstErr()
			}
		})
		next.switchover()
		close(switched)
		writer.Wait()
		must(t, err)
		east.awaitLog(strings.Join(written, " "))
		west.awaitLog(strings.Join(written, " "))
	}
	east.awaitDescribed("State:following Mode:paired Epoch:3")
}

func TestPairedSwitchKeepsTransactionsAndGroups(t *testing.T) {
	t.Parallel()
	east := startSource(t)
	west := startCluster(t, 1)
	writer := east.beginTransaction("a=east")
	east.commit("readers", 1)
	east.setGroupConfig("readers", "consumer.session.timeout.ms", new("50000"))
	west.pairWith(east)
	west.switchover()
	west.produce(writer, "b=west")
	must(t, writer.EndTransaction(west.context(), kgo.TryCommit))
	west.awaitCommitted("a=east b=west")
	west.awaitOffset("readers", 1)
	west.awaitGroupConfigs("readers", "consumer.session.timeout.ms=50000")

	west.commit("readers", 2)
	west.setGroupConfig("readers", "consumer.session.timeout.ms", nil)
	east.switchover()
	east.awaitCommitted("a=east b=west")
	east.awaitOffset("readers", 2)
	east.awaitGroupConfigs("readers", "")
}

func TestPromotionAbortsTransactionsAndKeepsLostRecords(t *testing.T) {
	t.Parallel()
	east := startSource(t)
	west := startCluster(t, 1)
	east.beginTransaction("a=open")
	west.pairWith(east)
	west.awaitLog("a=open")
	west.whileDown(func() {
		east.produce(east.local, "b=east")
		must(t, east.Node(1).Stop(east.context()))
	})
	_, err := west.command(operations.LinkRequest{Op: "promote"})
	must(t, err)
	west.produce(west.client(), "c=west")
	must(t, east.Restart(east.context()))
	west.awaitCommitted("c=west")
	east.awaitCommitted("c=west")
	testwait.NoError(t, func() error { return east.has(topic+".lost", true, "b=east") })
}

func (c *cluster) setShareOffset(group string, start int64) {
	c.t.Helper()
	req := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	req.GroupID = group
	req.Topics = []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: start}}}}
	testwait.NoError(c.t, func() error {
		resp, err := req.RequestWith(c.context(), c.local)
		if err != nil {
			return err
		}
		err = kerr.ErrorForCode(resp.ErrorCode)
		for _, t := range resp.Topics {
			err = errors.Join(err, kerr.ErrorForCode(t.Partitions[0].ErrorCode))
		}
		return err
	})
}

func TestSwitchKeepsShareGroupBacklog(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	mirror := startCluster(t, 1)
	source.produce(source.local, "a=done b=done c=waiting")
	source.setShareOffset("workers", 1)
	mirror.linkTo(source, operations.LinkSettings{Readable: true, Rename: "eu."})
	testwait.NoError(t, func() error {
		groups, err := mirror.admin.ListGroups(t.Context())
		return errors.Join(err, equal(groups["workers"].ProtocolType, "share"))
	})
	source.setShareOffset("workers", 2)
	mirror.switchover()
	worker := mirror.client(kgo.ShareGroup("workers"), kgo.ConsumeTopics("eu."+topic))
	ctx := mirror.context()
	var records []*kgo.Record
	for len(records) == 0 {
		must(t, ctx.Err())
		records = worker.PollFetches(ctx).Records()
	}
	must(t, equal(string(records[0].Key), "c"))
}

func TestGroupConfigsFollowTheSource(t *testing.T) {
	t.Parallel()
	const reset = "share.auto.offset.reset"
	source := startSource(t)
	mirror := startCluster(t, 1)
	source.setGroupConfig("workers", reset, new("earliest"))
	source.setGroupConfig("excluded", reset, new("earliest"))
	mirror.setGroupConfig("workers", "share.isolation.level", new("read_committed"))
	mirror.linkTo(source, operations.LinkSettings{Readable: true, ExcludeGroups: "excluded"})
	mirror.awaitGroupConfigs("workers", reset+"=earliest share.isolation.level=read_committed")
	mirror.whileDown(func() { source.setGroupConfig("workers", reset, nil) })
	mirror.awaitGroupConfigs("workers", "share.isolation.level=read_committed")
	mirror.awaitGroupConfigs("excluded", "")
}
