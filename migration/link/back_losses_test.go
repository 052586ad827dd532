package link_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func (c *cluster) deleteBefore(offsets kadm.Offsets) {
	c.t.Helper()
	deleted, err := c.admin.DeleteRecords(c.context(), offsets)
	must(c.t, err)
	must(c.t, deleted.Error())
}

func TestBackNeedsNoWaiverForRecordsThatEveryGroupHasRead(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startSwitched(source, embedded.Options{})
	c.produce(c.local, "b=1 c=2 d=3")
	c.deleteBefore(offsetAt(3))
	c.objectsToBack("events (deleted offsets: 2)") // without a group, nobody is known to have read them
	c.commit("streams", 3)
	c.commit("slow", 2)
	c.objectsToBack("--skip-deleted-in events returns")

	c.commit("slow", 4)
	c.back(operations.LinkRequest{}, "events (deleted offsets: 2), which every group has read")
	must(t, source.has(topic, true, "a=0 d=3"))
	source.awaitOffset("streams", 1)
	source.awaitOffset("slow", 2)
}

func TestBackWaivesOnlyTheNamedTopics(t *testing.T) {
	t.Parallel()
	c, _ := startSwitched(startSource(t), embedded.Options{})
	var names []string
	var ends kadm.Offsets
	for i := range 25 { // more than other messages list
		names = append(names, fmt.Sprintf("t%02d", i))
		ends.AddOffset(names[i], 0, 1, -1)
	}
	_, err := c.admin.CreateTopics(t.Context(), 1, 1, nil, names...)
	must(t, err)
	var records []*kgo.Record
	for _, name := range names {
		records = append(records, &kgo.Record{Topic: name})
	}
	must(t, c.local.ProduceSync(c.context(), records...).FirstErr())
	c.deleteBefore(ends)

	c.objectsToBack("t23,t24 returns")
	_, err = c.backWithin(c.context(), operations.LinkRequest{SkipDeletedIn: names[:24]})
	wantError(t, err, "--skip-deleted-in t24 returns")
	c.back(operations.LinkRequest{DryRun: true, Force: true}, "t00 (deleted offsets: 1)", "t24 (deleted offsets: 1)")
	c.back(operations.LinkRequest{SkipDeletedIn: names}, "t00 (deleted offsets: 1)", "t24 (deleted offsets: 1)")
}

func TestBackObjectsIfTheSourceHasDeletedEarlierCopies(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	c, _ := startForwarding(source, embedded.Options{})
	c.switchover()
	c.produce(c.local, numbered(0, 10))
	c.commit("readers", 4)
	c.back(operations.LinkRequest{})
	c.back(operations.LinkRequest{Cancel: true})

	source.deleteBefore(offsetAt(4))
	c.back(operations.LinkRequest{DryRun: true}, "warning: the source has deleted records which only this cluster still has, in events")
	source.deleteBefore(offsetAt(5))
	c.objectsToBack("which groups have not read, in events (groups readers)")
	c.commit("readers", 5)
	c.back(operations.LinkRequest{DryRun: true})
	c.setConfig("retention.ms", "-1")
	c.objectsToBack("which only this cluster still has, in events")

	_, err := source.admin.DeleteTopic(t.Context(), topic)
	must(t, err)
	c.back(operations.LinkRequest{}, "received 10 records")
	testwait.NoError(t, func() error { return source.has(topic, true, numbered(0, 10)) })
}
