package clustertest

import (
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestDisklessGatewayWithoutStoreDeliversPartlyDeletedBatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		z.produceBatch(time.Now().UnixMilli(), 0, 0, 0)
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
