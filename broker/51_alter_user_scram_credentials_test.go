package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func scramUpsertion(user string, mechanism int8) kmsg.AlterUserSCRAMCredentialsRequestUpsertion {
	return kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: user, Mechanism: mechanism, Iterations: 4096, Salt: []byte("salt"), SaltedPassword: []byte("salted")}
}

func alterScram(c *client, req *kmsg.AlterUserSCRAMCredentialsRequest) string {
	out := ""
	for _, r := range roundTrip[*kmsg.AlterUserSCRAMCredentialsResponse](c, req).Results {
		out += fmt.Sprintf("%s:%d ", r.User, r.ErrorCode)
	}
	return out
}

func TestScramCredentialsAreKeptAndDescribed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		c := b.dial()
		if got := alterScram(c, &kmsg.AlterUserSCRAMCredentialsRequest{
			Deletions:  []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "nobody", Mechanism: 1}},
			Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{scramUpsertion("bob", 1), scramUpsertion("alice", 2), scramUpsertion("eve", 9)},
		}); got != "alice:0 bob:0 eve:33 nobody:91 " {
			t.Error(got)
		}
		alterScram(c, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{scramUpsertion("alice", 1)}})
		kept := b.quorum.Image().ScramCredential("alice", security.ScramSHA512)
		if want := security.ScramCredentialOf(security.ScramSHA512, []byte("salted"), []byte("salt"), 4096); kept == nil || !kept.StoredKey.Equal(want.StoredKey) || string(kept.Salt) != "salt" {
			t.Errorf("%+v", kept)
		}
		for users, want := range map[string]string{"": "[alice:0[1 2] bob:0[1]]", "bob": "[bob:0[1]]", "bob eve bob": "[bob:92[] eve:91[]]"} {
			req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
			for _, name := range strings.Fields(users) {
				req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
			}
			var got []string
			for _, r := range roundTrip[*kmsg.DescribeUserSCRAMCredentialsResponse](c, req).Results {
				mechanisms := []int8{}
				for _, info := range r.CredentialInfos {
					mechanisms = append(mechanisms, info.Mechanism)
				}
				got = append(got, fmt.Sprintf("%s:%d%v", r.User, r.ErrorCode, mechanisms))
			}
			if fmt.Sprint(got) != want {
				t.Errorf("%q: %v, want %s", users, got, want)
			}
		}
	})
}

func TestOnlySuperusersChangeASuperusersCredentials(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := withACLs(t)
		root, alice := b.dialAs("root"), b.dialAs("alice")
		create := at(3, kmsg.NewPtrCreateACLsRequest())
		create.Creations = []kmsg.CreateACLsRequestCreation{newACL(kmsg.ACLResourceTypeCluster, clusterResource, "User:alice", kmsg.ACLOperationAlter)}
		roundTrip[*kmsg.CreateACLsResponse](root, create)
		req := &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{scramUpsertion("bob", 1), scramUpsertion("root", 1)}}
		if got := alterScram(alice, req); got != fmt.Sprintf("bob:0 root:%d ", kafkaproto.ErrClusterAuthorizationFailed.Num) {
			t.Errorf("alice: %s", got)
		}
		if got := alterScram(b.dialAs("other"), req); got != "bob:0 root:0 " {
			t.Errorf("another superuser: %s", got)
		}
	})
}
