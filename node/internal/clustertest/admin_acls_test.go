package clustertest

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestAdminAPIListsAnACLOnceItHasAddedIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, withSecret, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin")
		createAt(t, nodes[1], "orders")
		nodes[3].Quorum().Watch(func(*controller.Image, controller.Changes) { time.Sleep(25 * time.Millisecond) }) // it lags
		admin := adminTarget(t, nodes[1].DialAdmin, "admin", "10.0.0.1")
		if _, err := admin.Client.Request(t.Context(), kmsg.NewPtrMetadataRequest()); err != nil { // the client now knows all brokers
			t.Fatal(err)
		}
		for i := range 20 {
			acl := cli.ACLSelection{Topics: []string{fmt.Sprint("topic", i)}, AllowPrincipals: []string{"kim"}, Operations: []string{"read"}}
			if _, err := cli.AddACLs(t.Context(), admin, acl); err != nil {
				t.Fatal(err)
			}
			if listed, err := cli.ListACLs(t.Context(), admin, cli.ACLSelection{}); err != nil || len(listed) != i+1 {
				t.Fatalf("%d of %d ACLs are listed: %v", len(listed), i+1, err)
			}
		}
	})
}
