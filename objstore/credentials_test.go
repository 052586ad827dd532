package objstore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/env"
)

func TestStalledRenewalDoesNotBlockRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var stalled atomic.Bool
		release := make(chan struct{})
		defer close(release)
		cache := newCredentialCache(env.System().Clock, func(context.Context) (time.Time, time.Time, error) {
			if stalled.Load() {
				<-release
			}
			return time.Now(), time.Now().Add(time.Hour), nil
		})
		expectAge := func(want time.Duration) {
			t.Helper()
			if err := cache.await(t.Context()); err != nil || time.Since(cache.current()) != want {
				t.Fatalf("credentials are %v old, want %v: %v", time.Since(cache.current()), want, err)
			}
		}
		expectAge(0)
		stalled.Store(true)
		time.Sleep(45 * time.Minute)
		expectAge(45 * time.Minute)
		time.Sleep(15 * time.Minute)
		if err := cache.await(t.Context()); err == nil || !strings.Contains(err.Error(), "timed out after 10s") {
			t.Fatalf("after the expiry: %v", err)
		}
		stalled.Store(false)
		expectAge(0)
	})
}

// fakeIdentityService is STS and a container agent. The access key of a role is "ROLE-by-CALLER".
func fakeIdentityService(w http.ResponseWriter, r *http.Request) {
	switch role := r.FormValue("RoleArn"); {
	case r.URL.Path == "/container":
		fmt.Fprint(w, `{"AccessKeyId":"container","SecretAccessKey":"s3cret"}`)
	case role == "" || role == "denied":
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `<ErrorResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><Error><Message>Not authorized</Message></Error></ErrorResponse>`)
	default:
		caller, _, _ := strings.Cut(strings.TrimPrefix(r.Header.Get("Authorization"), "AWS4-HMAC-SHA256 Credential="), "/")
		fmt.Fprintf(w, `<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials><AccessKeyId>%[2]s-by-%[3]s</AccessKeyId>
			<SecretAccessKey>s3cret</SecretAccessKey></Credentials></%[1]sResult></%[1]sResponse>`, r.FormValue("Action"), role, caller+r.FormValue("WebIdentityToken"))
	}
}

func TestAWSCredentialSources(t *testing.T) {
	service := serve(t, fakeIdentityService)
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		if "http://"+address != service {
			return nil, errors.New("the test connects only to its mock")
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
	file := func(content string) string {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	token := file("token")
	container := "AWS_CONTAINER_CREDENTIALS_FULL_URI=" + service + "/container"
	const keys = "aws_access_key_id=static\naws_secret_access_key=s3cret\n"
	for name, c := range map[string]struct{ env, profile, key, err string }{
		"none":                {err: "no AWS_ACCESS_KEY_ID"},
		"environment":         {env: "AWS_ACCESS_KEY_ID=env AWS_SECRET_ACCESS_KEY=s3cret", profile: keys, key: "env"},
		"profile":             {env: container, profile: keys, key: "static"},
		"container":           {env: container, profile: "region=r", key: "container"},
		"web identity":        {env: "AWS_ROLE_ARN=r AWS_WEB_IDENTITY_TOKEN_FILE=" + token, key: "r-by-token"},
		"wrong trust policy":  {env: "AWS_ROLE_ARN=denied AWS_WEB_IDENTITY_TOKEN_FILE=" + token, err: "role denied: Not authorized"},
		"role chain":          {profile: "role_arn=a\nsource_profile=b\n[profile b]\nrole_arn=b\nsource_profile=c\n[profile c]\n" + keys, key: "a-by-b-by-static"},
		"role of own keys":    {profile: keys + "role_arn=r\nsource_profile=default", key: "r-by-static"},
		"role of container":   {env: container, profile: "role_arn=r\ncredential_source=EcsContainer", key: "r-by-container"},
		"role of token":       {profile: "role_arn=r\nweb_identity_token_file=" + token, key: "r-by-token"},
		"role denied":         {env: container, profile: keys + "role_arn=denied\nsource_profile=default", err: "Not authorized"},
		"role without source": {env: container, profile: "role_arn=r", err: "requires source_profile"},
		"cycle":               {profile: "role_arn=r\nsource_profile=default", err: "cycle"},
		"unknown profile":     {env: container + " AWS_PROFILE=typo", err: `"typo": not found`},
		"malformed file":      {env: container, profile: "s3cret", err: "not a valid INI file"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("AWS_ACCESS_KEY_ID", "")
			t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", service)
			t.Setenv("AWS_ENDPOINT_URL_STS", service)
			t.Setenv("AWS_CONFIG_FILE", file("[default]\n"+c.profile))
			t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file(""))
			for _, setting := range strings.Fields(c.env) {
				variable, value, _ := strings.Cut(setting, "=")
				t.Setenv(variable, value)
			}
			v, _, err := awsChain{client: &http.Client{Transport: transport}}.load(t.Context())
			if text := fmt.Sprint(err); v.AccessKeyID != c.key || !strings.Contains(text, c.err) || strings.Contains(text, "s3cret") {
				t.Errorf("got key %q and error %v, want %q and %q", v.AccessKeyID, err, c.key, c.err)
			}
		})
	}
}
