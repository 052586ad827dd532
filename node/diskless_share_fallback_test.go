package node

import (
	"os"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/bubble"
)

func TestDisklessGatewayWithoutStoreDeliversPartlyDeletedBatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		producer := z.direct(kgo.ManualFlushing())
		for n := range 3 {
			producer.Produce(t.Context(), kgo.StringRecord(tracedValue(n)), nil)
		}
		z.check(producer.Flush(t.Context()))
		_, err := z.admin.DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {Topic: "orders", At: 1}}})
		z.check(err)
		z.check(os.Rename(z.store, z.store+".unmounted"))
		for _, r := range z.expect(z.shareConsumer(3), 1, 3) {
			if r.DeliveryCount() != 1 {
				t.Errorf("offset %d has the delivery count %d", r.Offset, r.DeliveryCount())
			}
		}
	})
}
