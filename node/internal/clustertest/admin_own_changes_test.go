package clustertest

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// ownChange makes the nth change, and returns the number of the latest one that a read shows.
type ownChange struct {
	change func(ctx context.Context, admin operations.Target, n int) error
	read   func(ctx context.Context, admin operations.Target) (int, error)
}

const ownChangeBase = 50000 // a valid value of all the properties below

func ownConfigChange(kind, name, key string) ownChange {
	return ownChange{func(ctx context.Context, admin operations.Target, n int) error {
		_, err := operations.AlterConfigs(ctx, admin, operations.AlterConfigsOptions{Resource: operations.ConfigResource{Kind: kind, Name: name},
			Changes: []operations.ConfigChange{{Name: key, Op: operations.ConfigSet, Value: new(strconv.Itoa(ownChangeBase + n))}}})
		return err
	}, func(ctx context.Context, admin operations.Target) (int, error) {
		list, err := operations.DescribeConfigs(ctx, admin, operations.DescribeConfigsOptions{Kind: kind, Names: slices.DeleteFunc([]string{name}, func(s string) bool { return s == "" }), Default: name == ""})
		for _, d := range list {
			for _, c := range d.Configs {
				if c.Name == key {
					n, err := strconv.Atoi(*c.Value)
					return n - ownChangeBase, err
				}
			}
		}
		return 0, err
	}}
}

func TestAdminAPIShowsAChangeOnceItHasMadeIt(t *testing.T) {
	alterTopic := func(ctx context.Context, admin operations.Target, n int) error {
		_, err := operations.AlterTopic(ctx, admin, operations.AlterTopicOptions{Name: "orders", Configs: []string{fmt.Sprint("retention.ms=", n)}})
		return err
	}
	for name, c := range map[string]ownChange{
		"ACLs": {func(ctx context.Context, admin operations.Target, n int) error {
			_, err := operations.AddACLs(ctx, admin, operations.ACLSelection{Topics: []string{fmt.Sprint("topic", n)}, AllowPrincipals: []string{"kim"}, Operations: []string{"read"}})
			return err
		}, func(ctx context.Context, admin operations.Target) (int, error) {
			list, err := operations.ListACLs(ctx, admin, operations.ACLSelection{})
			return len(list), err
		}},
		"quotas": {func(ctx context.Context, admin operations.Target, n int) error {
			_, err := operations.AlterQuotas(ctx, admin, operations.AlterQuotasOptions{Entity: operations.QuotaEntity{User: fmt.Sprint("user", n)}, Set: []string{"producer_byte_rate=1000"}})
			return err
		}, func(ctx context.Context, admin operations.Target) (int, error) {
			list, err := operations.ListQuotas(ctx, admin, operations.QuotaEntity{})
			return len(list), err
		}},
		"users": {func(ctx context.Context, admin operations.Target, n int) error {
			_, err := operations.AddUser(ctx, admin, operations.PasswordOptions{User: fmt.Sprint("user", n), Mechanisms: operations.SCRAMMechanisms[:1], Password: func() (string, error) { return "secret", nil }})
			return err
		}, func(ctx context.Context, admin operations.Target) (int, error) {
			list, err := operations.ListUsers(ctx, admin, nil)
			return len(list), err
		}},
		"topic description": {alterTopic, func(ctx context.Context, admin operations.Target) (int, error) {
			list, err := operations.DescribeTopics(ctx, admin, []string{"orders"})
			if err != nil {
				return 0, err
			}
			return strconv.Atoi(list[0].Configs["retention.ms"])
		}},
		"topic details": {alterTopic, func(ctx context.Context, admin operations.Target) (int, error) {
			list := operations.TopicList{{Name: "orders"}}
			if err := list.AddDetails(ctx, admin); err != nil || list[0].RetentionMs == nil {
				return 0, err
			}
			return int(*list[0].RetentionMs), nil
		}},
		"topics": {func(ctx context.Context, admin operations.Target, n int) error {
			_, err := operations.CreateTopic(ctx, admin, operations.CreateTopicOptions{Name: fmt.Sprint("topic", n), Partitions: 1, ReplicationFactor: 1})
			return err
		}, func(ctx context.Context, admin operations.Target) (int, error) {
			list, err := operations.ListTopics(ctx, admin, operations.ListTopicsOptions{})
			return len(list) - 1, err // without orders
		}},
		"topic configs":   ownConfigChange("topic", "orders", "retention.ms"),
		"group configs":   ownConfigChange("group", "billing", "lag.objective.ms"),
		"broker defaults": ownConfigChange("broker", "", "log.retention.ms"),
		"broker configs":  ownConfigChange("broker", "2", "log.retention.ms"),
	} {
		for _, home := range []int{1, 3} { // the active controller, and the broker that lags
			t.Run(fmt.Sprint(name, " through node ", home), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					nodes, _, _ := startThree(t, withSecret, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin")
					createAt(t, nodes[1], "orders")
					await(t, "the topic", nodes[1:], func(img *controller.Image) bool { _, ok := img.Topic("orders"); return ok })
					nodes[3].Quorum().Watch(func(*controller.Image, controller.Changes) { time.Sleep(150 * time.Millisecond) }) // longer than catchUp waits
					admin := adminTarget(t, nodes[home].DialAdmin, "admin", "10.0.0.1")
					if _, err := admin.Client.Request(t.Context(), kmsg.NewPtrMetadataRequest()); err != nil { // the client now knows all brokers
						t.Fatal(err)
					}
					for n := 1; n <= 4; n++ {
						if err := c.change(t.Context(), admin, n); err != nil {
							t.Fatal(err)
						}
						for range 7 { // kgo's rounds have four brokers, with the seed, so this includes a whole one
							if shown, err := c.read(t.Context(), admin); err != nil || shown != n {
								t.Fatalf("change %d is confirmed, but %d is shown: %v", n, shown, err)
							}
						}
					}
				})
			})
		}
	}
}
