package node

import (
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestConsoleRecordPageShowsConsumeCommand(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders"}`)
		u.must("POST /v1/records?topic=orders", `{"value":"1"}`)
		u.expect("GET /topics/orders/records/0/0", "", 200, "kcat -b "+n.Addr()+" -C -t orders -p 0 -o 0 -c 1")
	})
}
