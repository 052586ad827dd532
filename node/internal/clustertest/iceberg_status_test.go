package clustertest

import (
	"os"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

func TestIcebergLagGrowsWhileTheWarehouseIsUnavailable(t *testing.T) {
	w := newIcebergTest(t)
	nodes, _, _ := startThree(t, w.settings()...)
	w.use(nodes[1])
	w.create(3, 1)
	w.expect("")
	w.check(os.Rename(w.warehouse, w.dir+"/unmounted"))
	producer := client(t, w.node, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for partition := range int32(3) {
		w.check(producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: partition, Value: []byte("a")}).FirstErr())
	}
	w.awaitStatus("the lag includes each leader's record", func(s icebergstatus.Topic) bool { return s.State == icebergstatus.Failing && s.Lag == 3 })
	w.check(os.Rename(w.dir+"/unmounted", w.warehouse))
	w.expect("aaa")
}
