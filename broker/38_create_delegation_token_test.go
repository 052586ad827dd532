package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func TestDelegationTokens(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := withACLs(t, withConfig("delegation.token.secret.key=k", "delegation.token.max.lifetime.ms=100000", "delegation.token.expiry.time.ms=50000"))
		alice, bob, carol, root := b.dialAs("alice"), b.dialAs("bob"), b.dialAs("carol"), b.dialAs("root")
		create := at(3, kmsg.NewPtrCreateDelegationTokenRequest())
		create.MaxLifetimeMillis, create.Renewers = 80000, []kmsg.CreateDelegationTokenRequestRenewer{{PrincipalType: "User", PrincipalName: "bob"}}
		made := roundTrip[*kmsg.CreateDelegationTokenResponse](alice, create)
		if made.ErrorCode != 0 || made.PrincipalName != "alice" || made.TokenRequesterPrincipalName != "alice" || made.MaxTimestamp-made.IssueTimestamp != 80000 || made.ExpiryTimestamp-made.IssueTimestamp != 50000 {
			t.Fatalf("%+v", made)
		}
		if want := security.TokenHMAC(config.NewSecret("k"), made.TokenID); string(want) != string(made.HMAC) {
			t.Errorf("secret %x", made.HMAC)
		}
		seen := func(c *client, owners []kmsg.DescribeDelegationTokenRequestOwner) int {
			req := at(3, kmsg.NewPtrDescribeDelegationTokenRequest())
			req.Owners = owners
			return len(roundTrip[*kmsg.DescribeDelegationTokenResponse](c, req).TokenDetails)
		}
		if a, b, c, r := seen(alice, nil), seen(bob, nil), seen(carol, nil), seen(root, nil); a != 1 || b != 1 || c != 0 || r != 1 {
			t.Errorf("owner, renewer, stranger and superuser see %d, %d, %d, %d tokens", a, b, c, r)
		}
		if none, bobs, carols := seen(root, []kmsg.DescribeDelegationTokenRequestOwner{}), seen(root, []kmsg.DescribeDelegationTokenRequestOwner{{PrincipalType: "User", PrincipalName: "bob"}}),
			seen(root, []kmsg.DescribeDelegationTokenRequestOwner{{PrincipalType: "User", PrincipalName: "carol"}}); none != 0 || bobs != 1 || carols != 0 {
			t.Errorf("of nobody, bob and carol: %d, %d, %d tokens", none, bobs, carols)
		}

		renew, expire := at(2, kmsg.NewPtrRenewDelegationTokenRequest()), at(2, kmsg.NewPtrExpireDelegationTokenRequest())
		renew.HMAC, renew.RenewTimeMillis, expire.HMAC, expire.ExpiryPeriodMillis = made.HMAC, -1, made.HMAC, -1
		if resp := roundTrip[*kmsg.RenewDelegationTokenResponse](carol, renew); resp.ErrorCode != kafkaproto.ErrDelegationTokenOwnerMismatch.Num || resp.ExpiryTimestamp != -1 {
			t.Errorf("a stranger renews: %+v", resp)
		}
		if resp := roundTrip[*kmsg.RenewDelegationTokenResponse](bob, renew); resp.ErrorCode != 0 || resp.ExpiryTimestamp < made.ExpiryTimestamp {
			t.Errorf("a renewer renews: %+v", resp)
		}
		if resp := roundTrip[*kmsg.ExpireDelegationTokenResponse](alice, expire); resp.ErrorCode != 0 || seen(root, nil) != 0 {
			t.Errorf("the owner removes it: %+v", resp)
		}
		if resp := roundTrip[*kmsg.ExpireDelegationTokenResponse](alice, expire); resp.ErrorCode != kafkaproto.ErrDelegationTokenNotFound.Num {
			t.Errorf("and again: %+v", resp)
		}
		create.OwnerPrincipalType, create.OwnerPrincipalName = ptr("User"), ptr("bob")
		if resp := roundTrip[*kmsg.CreateDelegationTokenResponse](alice, create); resp.ErrorCode != kafkaproto.ErrDelegationTokenAuthorizationFailed.Num || resp.PrincipalName != "bob" || resp.MaxTimestamp != -1 {
			t.Errorf("alice makes one for bob: %+v", resp)
		}
		if resp := roundTrip[*kmsg.CreateDelegationTokenResponse](root, create); resp.ErrorCode != 0 || resp.PrincipalName != "bob" || resp.TokenRequesterPrincipalName != "root" {
			t.Errorf("root makes one for bob: %+v", resp)
		}
		forNode := *create
		forNode.OwnerPrincipalType = ptr("Node")
		if resp := roundTrip[*kmsg.CreateDelegationTokenResponse](root, &forNode); resp.ErrorCode != kafkaproto.ErrInvalidPrincipalType.Num {
			t.Errorf("a node as owner: %+v", resp)
		}
		create.Renewers[0].PrincipalType = "Group"
		if resp := roundTrip[*kmsg.CreateDelegationTokenResponse](root, create); resp.ErrorCode != kafkaproto.ErrInvalidPrincipalType.Num {
			t.Errorf("a group as renewer: %+v", resp)
		}
	})
}

func TestUnauthenticatedClientGetsNoToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startServer(t, nil, withConfig("delegation.token.secret.key=k")).dial()
		want := kafkaproto.ErrDelegationTokenRequestNotAllowed.Num
		if code := roundTrip[*kmsg.CreateDelegationTokenResponse](c, at(2, kmsg.NewPtrCreateDelegationTokenRequest())).ErrorCode; code != want {
			t.Errorf("CreateDelegationToken: %d", code)
		}
		if code := roundTrip[*kmsg.RenewDelegationTokenResponse](c, at(2, kmsg.NewPtrRenewDelegationTokenRequest())).ErrorCode; code != want {
			t.Errorf("RenewDelegationToken: %d", code)
		}
		if code := roundTrip[*kmsg.DescribeDelegationTokenResponse](c, at(2, kmsg.NewPtrDescribeDelegationTokenRequest())).ErrorCode; code != want {
			t.Errorf("DescribeDelegationToken: %d", code)
		}
		withoutKey := withACLs(t).dialAs("alice")
		if code := roundTrip[*kmsg.CreateDelegationTokenResponse](withoutKey, at(2, kmsg.NewPtrCreateDelegationTokenRequest())).ErrorCode; code != kafkaproto.ErrDelegationTokenAuthDisabled.Num {
			t.Errorf("without a key: %d", code)
		}
	})
}
