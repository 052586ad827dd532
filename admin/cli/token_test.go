package cli

import (
	"encoding/base64"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

// tokenServer handles delegation token requests, which kfake does not, as Kafka does for the user alice.
type tokenServer struct {
	now    int64
	tokens []kmsg.DescribeDelegationTokenResponseTokenDetail
}

func fakeTokens(t *testing.T) (operations.Target, *tokenServer) {
	t.Helper()
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.ApiVersions), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
		for _, k := range []int16{3, 18, 38, 39, 40, 41} {
			resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: k, MaxVersion: min(kmsg.RequestForKey(k).MaxVersion(), 12)})
		}
		return resp, nil, true
	})
	s := &tokenServer{now: 1_700_000_000_000}
	c.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := s.respond(req)
		return resp, nil, resp != nil
	})
	return operations.Target{Bootstrap: c.ListenAddrs(), Timeout: 10 * time.Second}, s
}

const dayMs = 86_400_000

func (s *tokenServer) respond(req kmsg.Request) kmsg.Response {
	switch req := req.(type) {
	case *kmsg.CreateDelegationTokenRequest:
		resp := req.ResponseKind().(*kmsg.CreateDelegationTokenResponse)
		resp.PrincipalType, resp.PrincipalName = "User", "alice"
		if req.OwnerPrincipalName != nil {
			resp.PrincipalType, resp.PrincipalName = *req.OwnerPrincipalType, *req.OwnerPrincipalName
		}
		resp.TokenRequesterPrincipalType, resp.TokenRequesterPrincipalName = "User", "alice"
		life := req.MaxLifetimeMillis
		if life == -1 {
			life = 7 * dayMs
		}
		resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp = s.now, s.now+min(dayMs, life), s.now+life
		resp.TokenID, resp.HMAC = "token-"+resp.PrincipalName, []byte("secret of "+resp.PrincipalName)
		d := kmsg.NewDescribeDelegationTokenResponseTokenDetail()
		d.PrincipalType, d.PrincipalName, d.TokenID, d.HMAC = resp.PrincipalType, resp.PrincipalName, resp.TokenID, resp.HMAC
		d.TokenRequesterPrincipalType, d.TokenRequesterPrincipalName = "User", "alice"
		d.IssueTimestamp, d.ExpiryTimestamp, d.MaxTimestamp = resp.IssueTimestamp, resp.ExpiryTimestamp, resp.MaxTimestamp
		for _, r := range req.Renewers {
			d.Renewers = append(d.Renewers, kmsg.DescribeDelegationTokenResponseTokenDetailRenewer{PrincipalType: r.PrincipalType, PrincipalName: r.PrincipalName})
		}
		s.tokens = append(s.tokens, d)
		return resp
	case *kmsg.RenewDelegationTokenRequest:
		resp := req.ResponseKind().(*kmsg.RenewDelegationTokenResponse)
		period := req.RenewTimeMillis
		if period == -1 {
			period = dayMs
		}
		resp.ExpiryTimestamp, resp.ErrorCode = s.change(req.HMAC, period)
		return resp
	case *kmsg.ExpireDelegationTokenRequest:
		resp := req.ResponseKind().(*kmsg.ExpireDelegationTokenResponse)
		resp.ExpiryTimestamp, resp.ErrorCode = s.change(req.HMAC, req.ExpiryPeriodMillis)
		return resp
	case *kmsg.DescribeDelegationTokenRequest:
		resp := req.ResponseKind().(*kmsg.DescribeDelegationTokenResponse)
		for _, d := range s.tokens {
			if len(req.Owners) == 0 || slices.ContainsFunc(req.Owners, func(o kmsg.DescribeDelegationTokenRequestOwner) bool { return o.PrincipalName == d.PrincipalName }) {
				resp.TokenDetails = append(resp.TokenDetails, d)
			}
		}
		return resp
	}
	return nil
}

func (s *tokenServer) change(hmac []byte, period int64) (int64, int16) {
	for i := range s.tokens {
		d := &s.tokens[i]
		if string(d.HMAC) != string(hmac) {
			continue
		}
		if period < 0 {
			s.tokens = slices.Delete(s.tokens, i, i+1)
			return s.now, 0
		}
		d.ExpiryTimestamp = min(s.now+period, d.MaxTimestamp)
		return d.ExpiryTimestamp, 0
	}
	return 0, kerr.DelegationTokenNotFound.Code
}

func TestTokensAreCreatedRenewedAndExpired(t *testing.T) {
	target, s := fakeTokens(t)
	created, err := operations.CreateToken(t.Context(), target, operations.CreateTokenOptions{Renewers: []string{"bob", "User:carol"}, MaxLifetime: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, WithTable(created, WriteDelegationTokens)), `
	TOKEN        OWNER       REQUESTER   RENEWERS             ISSUED                EXPIRES               LATEST                HMAC
	token-alice  User:alice  User:alice  User:bob,User:carol  2023-11-14T22:13:20Z  2023-11-14T23:13:20Z  2023-11-14T23:13:20Z  `+base64.StdEncoding.EncodeToString([]byte("secret of alice"))+`
	`)
	if _, err := operations.CreateToken(t.Context(), target, operations.CreateTokenOptions{Owner: "dave"}); err != nil {
		t.Fatal(err)
	}
	list, err := operations.ListTokens(t.Context(), target, operations.ListTokensOptions{Owners: []string{"dave"}})
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, WithTable(list, WriteDelegationTokens)), `
	TOKEN       OWNER      REQUESTER   RENEWERS  ISSUED                EXPIRES               LATEST
	token-dave  User:dave  User:alice  -         2023-11-14T22:13:20Z  2023-11-15T22:13:20Z  2023-11-21T22:13:20Z
	`)
	if list, err := operations.ListTokens(t.Context(), target, operations.ListTokensOptions{Secret: true}); err != nil || len(list) != 2 || list[0].ID != "token-alice" || list[1].HMAC == "" {
		t.Errorf("all: %+v, %v", list, err)
	}

	s.now += dayMs / 2
	for period, want := range map[time.Duration]int64{0: s.now + dayMs, 48 * time.Hour: s.now + 2*dayMs} {
		if renewed, err := operations.RenewToken(t.Context(), target, "token-dave", period); err != nil || renewed[0].Expires.UnixMilli() != want {
			t.Errorf("renewed for %v: %+v, %v", period, renewed, err)
		}
	}
	if later, err := operations.ExpireToken(t.Context(), target, "token-dave", time.Minute); err != nil || later[0].Expires.UnixMilli() != s.now+60_000 || len(s.tokens) != 2 {
		t.Errorf("expires soon: %+v, %v", later, err)
	}
	if ended, err := operations.ExpireToken(t.Context(), target, "token-dave", 0); err != nil || ended[0].Expires.UnixMilli() != s.now || len(s.tokens) != 1 {
		t.Errorf("expired: %+v, %v", ended, err)
	}
	if _, err := operations.RenewToken(t.Context(), target, "token-dave", 0); err == nil || !strings.Contains(err.Error(), "token token-dave not found") {
		t.Errorf("renewed after its end: %v", err)
	}
	if _, err := operations.CreateToken(t.Context(), target, operations.CreateTokenOptions{Owner: ":"}); !isUsage(err) {
		t.Errorf("no owner: %v", err)
	}
}
