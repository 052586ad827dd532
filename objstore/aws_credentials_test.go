package objstore

import (
	"cmp"
	"crypto/sha1"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// fakeIdentityService is STS, the SSO portal, a container agent and the instance metadata service. The access key of a role is
// "ROLE-by-CALLER", and its session token is "SESSION-NAME for SECONDS".
func fakeIdentityService(w http.ResponseWriter, r *http.Request) {
	expiry := time.Now().Add(time.Hour).UTC()
	keys := func(id string) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":%q,"SecretAccessKey":"s3cret","Token":"t","Expiration":%q}`, id, expiry.Format(time.RFC3339))
	}
	const roles = "/latest/meta-data/iam/security-credentials/"
	switch role := r.FormValue("RoleArn"); {
	case r.URL.Path == "/container":
		keys("container" + r.Header.Get("Authorization"))
	case r.URL.Path == "/latest/api/token":
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "60")
		fmt.Fprint(w, "-v2")
	case r.URL.Path == roles:
		fmt.Fprint(w, "node")
	case r.URL.Path == roles+"node":
		keys("instance" + r.Header.Get("X-Aws-Ec2-Metadata-Token"))
	case r.URL.Path == "/federation/credentials":
		fmt.Fprintf(w, `{"roleCredentials":{"accessKeyId":"sso-%s","secretAccessKey":"s3cret","sessionToken":"t","expiration":%d}}`,
			r.FormValue("role_name"), expiry.UnixMilli())
	case role == "" || role == "denied":
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `<ErrorResponse><Error><Code>AccessDenied</Code><Message>Not authorized</Message></Error></ErrorResponse>`)
	default:
		caller, _, _ := strings.Cut(strings.TrimPrefix(r.Header.Get("Authorization"), "AWS4-HMAC-SHA256 Credential="), "/")
		fmt.Fprintf(w, `<%[1]sResponse><%[1]sResult><Credentials><AccessKeyId>%[2]s-by-%[3]s</AccessKeyId><SecretAccessKey>s3cret</SecretAccessKey>
			<SessionToken>%[4]s for %[5]s</SessionToken><Expiration>%[6]s</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
			r.FormValue("Action"), role, caller+r.FormValue("WebIdentityToken"),
			r.FormValue("RoleSessionName"), cmp.Or(r.FormValue("DurationSeconds"), "default"), expiry.Format(time.RFC3339))
	}
}

// identityServiceAt is an HTTP client without a network, for which fakeIdentityService has this URL.
type identityServiceAt string

func (service identityServiceAt) Do(r *http.Request) (*http.Response, error) {
	if "http://"+r.URL.Host != string(service) {
		return nil, fmt.Errorf("the test has refused %s", r.URL.Host)
	}
	w := httptest.NewRecorder()
	fakeIdentityService(w, r)
	return w.Result(), nil
}

func TestAWSCredentialSources(t *testing.T) {
	service := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the request for %s has bypassed the loader's client, and so its timeout", r.URL.Path)
	})
	home := t.TempDir()
	file := func(name, content string) string {
		path := filepath.Join(home, name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o700)); err != nil {
			t.Fatal(err)
		}
		return path
	}
	const script = "#!/bin/sh\necho \"{\\\"Version\\\":1,\\\"AccessKeyId\\\":\\\"process$#$1\\\",\\\"SecretAccessKey\\\":\\\"s3cret\\\"}\"\n"
	var (
		token       = file("token", "token")
		process     = file("process", script)
		spaced      = file("my tools/process", script)
		garbled     = file("garbled", "#!/bin/sh\necho s3cret\n")
		container   = "AWS_CONTAINER_CREDENTIALS_FULL_URI=" + service + "/container"
		webIdentity = "AWS_ROLE_ARN=r AWS_WEB_IDENTITY_TOKEN_FILE=" + token
	)
	file(fmt.Sprintf(".aws/sso/cache/%x.json", sha1.Sum([]byte("work"))), `{"accessToken":"a","expiresAt":"2999-01-01T00:00:00Z"}`)
	const (
		keys     = "aws_access_key_id=static\naws_secret_access_key=s3cret\n"
		envKeys  = "AWS_ACCESS_KEY_ID=env AWS_SECRET_ACCESS_KEY=s3cret"
		instance = "AWS_EC2_METADATA_DISABLED=false"
		sso      = "sso_session=work\nsso_account_id=1\nsso_role_name=dev\n[sso-session work]\nsso_region=us-east-1\nsso_start_url=https://start.invalid"
	)
	for name, c := range map[string]struct {
		id                        AWSIdentity
		env, profile, credentials string
		key, session, err         string
	}{
		"none":                       {err: "no AWS_ACCESS_KEY_ID"},
		"environment":                {env: envKeys + " AWS_SESSION_TOKEN=t " + webIdentity, profile: keys, key: "env", session: "t"},
		"older variables":            {env: "AWS_ACCESS_KEY=env AWS_SECRET_KEY=s3cret", key: "env"},
		"keys and a wrong profile":   {env: envKeys + " AWS_PROFILE=typo AWS_MAX_ATTEMPTS=many", key: "env"},
		"role and a wrong profile":   {id: AWSIdentity{RoleARN: "r"}, env: envKeys + " AWS_PROFILE=typo", key: "r-by-env"},
		"absent default profile":     {env: webIdentity + " AWS_PROFILE=default AWS_CONFIG_FILE=/absent", key: "r-by-token"},
		"profile":                    {env: container + " " + webIdentity, profile: keys, key: "static"},
		"named profile":              {env: "AWS_PROFILE=p", credentials: "[p]\n" + keys, key: "static"},
		"explicit profile":           {id: AWSIdentity{Profile: "p"}, env: envKeys, credentials: "[p]\n" + keys, key: "static"},
		"explicit empty profile":     {id: AWSIdentity{Profile: "default"}, env: container, err: "no credentials"},
		"CRLF":                       {env: container, credentials: "[default]\r\n" + strings.ReplaceAll(keys, "\n", "\r\n"), key: "static"},
		"byte order mark":            {env: container, credentials: "\ufeff[default]\n" + keys, err: "without a byte order mark"},
		"mark and a comment":         {env: container, credentials: "\ufeff[default] # owner: ops\n" + keys, err: "without a byte order mark"},
		"UTF-16":                     {env: container, credentials: "\xff\xfe" + strings.Join(strings.Split("[default]\n"+keys, ""), "\x00") + "\x00", err: "must be UTF-8"},
		"CR":                         {env: container, credentials: "# a\r[default]\r" + strings.ReplaceAll(keys, "\n", "\r"), err: "LF or CRLF"},
		"SSO":                        {profile: sso, key: "sso-dev"},
		"container":                  {env: container, profile: "region=r", key: "container"},
		"pod identity":               {env: container + " AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=" + token, key: "containertoken"},
		"instance":                   {env: instance, key: "instance-v2"},
		"web identity":               {env: container + " " + webIdentity, key: "r-by-token", session: "streambus for default"},
		"named web identity":         {env: webIdentity + " AWS_ROLE_SESSION_NAME=n", key: "r-by-token", session: "n for default"},
		"wrong trust policy":         {env: webIdentity + " AWS_ROLE_ARN=denied", err: "role denied: api error AccessDenied: Not authorized"},
		"explicit role":              {id: AWSIdentity{RoleARN: "a"}, env: webIdentity, key: "a-by-r-by-token", session: "streambus for 3600"},
		"role chain":                 {profile: "role_arn=a\nsource_profile=b\n[profile b]\nrole_arn=b\nsource_profile=c\n[profile c]\n" + keys, key: "a-by-b-by-static"},
		"role of own keys":           {profile: keys + "role_arn=r\nsource_profile=default\nduration_seconds=900", key: "r-by-static", session: "streambus for 900"},
		"source with keys and role":  {profile: "role_arn=a\nsource_profile=b\n[profile b]\nrole_arn=b\nsource_profile=b\n" + keys, key: "a-by-static"},
		"role of container":          {env: container, profile: "role_arn=r\ncredential_source=EcsContainer", key: "r-by-container", session: "streambus for 3600"},
		"role of instance":           {env: instance, profile: "role_arn=r\ncredential_source=Ec2InstanceMetadata", key: "r-by-instance-v2"},
		"role of token":              {profile: "role_arn=r\nrole_session_name=n\nweb_identity_token_file=" + token, key: "r-by-token", session: "n for 3600"},
		"role of SSO":                {profile: "role_arn=r\nsource_profile=s\n[profile s]\n" + sso, key: "r-by-sso-dev"},
		"role of process":            {profile: "role_arn=r\nsource_profile=p\n[profile p]\ncredential_process=" + process, key: "r-by-process0"},
		"role denied":                {env: container, profile: keys + "role_arn=denied\nsource_profile=default", err: "Not authorized"},
		"role without source":        {env: container, profile: "role_arn=r", err: "requires source_profile"},
		"role with MFA":              {profile: keys + "role_arn=r\nsource_profile=default\nmfa_serial=m", err: "mfa_serial"},
		"cycle":                      {env: container, profile: "role_arn=r\nsource_profile=default", err: "failed to load assume role r"},
		"unknown source":             {env: container, profile: "role_arn=r\nsource_profile=typo", err: "typo"},
		"unknown profile":            {env: container + " AWS_PROFILE=typo", err: `"typo": not found`},
		"half of the keys":           {env: container, profile: "aws_secret_access_key=s3cret", err: "partial credentials"},
		"unreadable file":            {env: container + " AWS_CONFIG_FILE=" + home, err: "is a directory"},
		"process without a shell":    {env: "PATH=/absent", profile: "credential_process=" + process + " a b", key: "process2a"},
		"quoted argument":            {profile: "credential_process = " + process + ` "a b"`, key: "process1a b"},
		"quoted path":                {profile: `credential_process = "` + spaced + `"`, key: "process0"},
		"quoted path and argument":   {profile: `credential_process = "` + spaced + `" x 'y' "a b"`, key: "process3x"},
		"quoted value":               {profile: `credential_process = "` + process + ` s3cret"`, err: "not the whole command"},
		"quotes and a comment":       {profile: `credential_process = '` + spaced + `' 'a b' # c`, key: "process1a b"},
		"unclosed quote":             {env: container, profile: "credential_process = " + process + ` "a`, err: "within quotes"},
		"garbled output":             {env: container, profile: "credential_process = " + garbled, err: "not the JSON"},
		"malformed property":         {env: container, profile: "credential_process s3cret", err: "config is not a valid INI file: line 2"},
		"malformed title":            {credentials: "[default]\n" + keys + "[other\n" + keys, err: "credentials is not a valid INI file: line 4"},
		"text after a title":         {env: container, credentials: "[default] a=b\n" + keys, err: "line 1"},
		"indented secret":            {env: container, profile: "retry_mode=standard\n s3cret", err: "line 3"},
		"role and a malformed file":  {id: AWSIdentity{RoleARN: "r"}, env: envKeys, profile: "s3cret", key: "r-by-env"},
		"comments and nesting":       {profile: "# a\n ; b\ns3 =\n  a = b\n [ profile  x ] # c\nregion: r", credentials: "[default];\n" + keys, key: "static"},
		"empty secret":               {env: container, credentials: "[default]\naws_access_key_id=static\naws_secret_access_key=\n", err: "partial credentials"},
		"empty key id":               {env: container, credentials: "[default]\naws_access_key_id=\naws_secret_access_key=s3cret\n", err: "partial credentials"},
		"malformed duration":         {profile: keys + "role_arn=r\nsource_profile=default\nduration_seconds=15m", err: "duration_seconds"},
		"empty keys":                 {env: container, credentials: "[default]\naws_access_key_id=\naws_secret_access_key=\n", key: "container"},
		"role without the prefix":    {env: "AWS_PROFILE=p", profile: "[p]\nrole_arn=r\nsource_profile=p", credentials: "[p]\n" + keys, err: "[profile NAME]"},
		"source without the prefix":  {profile: "role_arn=r\nsource_profile=p\n[p]\n" + keys, err: `"p"; a section must be`},
		"unused wrong title":         {profile: keys + "[p]\nrole_arn=r\nsource_profile=default", key: "static"},
		"role with a stray prefix":   {env: container, credentials: "[profile default]\nrole_arn=r\ncredential_source=EcsContainer", err: "[profile default] has no effect"},
		"role and a second default":  {env: container, profile: "role_arn=r\ncredential_source=EcsContainer\n[profile default]\nregion=r", err: "[default] has no effect"},
		"roles under both titles":    {env: container + " AWS_PROFILE=p", profile: "[profile p]\nrole_arn=r\ncredential_source=EcsContainer\n[p]\nrole_arn=x", key: "r-by-container"},
		"legacy retries":             {profile: keys + "retry_mode = legacy", key: "static"},
		"legacy retries of a source": {profile: "role_arn=r\nsource_profile=p\n[profile p]\nretry_mode=legacy", credentials: "[p]\nretry_mode=legacy\n" + keys, key: "r-by-static"},
		"legacy retries, half keys":  {env: container, profile: "aws_secret_access_key=s3cret\nretry_mode=legacy", err: "partial credentials"},
		"legacy retries, instance":   {env: instance + " AWS_RETRY_MODE=legacy", profile: "retry_mode=legacy", key: "instance-v2"},
		"legacy retries, token":      {env: webIdentity + " AWS_RETRY_MODE=legacy", key: "r-by-token"},
		"FIPS and an endpoint":       {id: AWSIdentity{RoleARN: "a"}, env: webIdentity + " AWS_USE_FIPS_ENDPOINT=true", key: "a-by-r-by-token"},
		"dual stack and an endpoint": {env: container + " AWS_USE_DUALSTACK_ENDPOINT=true", profile: "role_arn=r\ncredential_source=EcsContainer", key: "r-by-container"},
		// The client refuses these hosts before it connects.
		"global STS":            {env: webIdentity + " AWS_ENDPOINT_URL_STS=", err: "refused sts.amazonaws.com"},
		"STS in xx-new-9":       {id: AWSIdentity{Region: "xx-new-9"}, env: webIdentity + " AWS_ENDPOINT_URL_STS=", err: "refused sts.xx-new-9.amazonaws.com"},
		"STS in eusc-de-east-1": {id: AWSIdentity{Region: "eusc-de-east-1"}, env: webIdentity + " AWS_ENDPOINT_URL_STS=", err: "refused sts.eusc-de-east-1.amazonaws.eu"},
		"STS in us-isob-east-1": {id: AWSIdentity{Region: "us-isob-east-1"}, env: webIdentity + " AWS_ENDPOINT_URL_STS=", err: "refused sts.us-isob-east-1.sc2s.sgov.gov"},
		"FIPS STS":              {id: AWSIdentity{Region: "us-east-2"}, env: webIdentity + " AWS_ENDPOINT_URL_STS= AWS_USE_FIPS_ENDPOINT=true", err: "refused sts-fips.us-east-2.amazonaws.com"},
		"regional STS":          {id: AWSIdentity{RoleARN: "r", Region: "cn-north-1"}, env: envKeys + " AWS_ENDPOINT_URL_STS=", err: "refused sts.cn-north-1.amazonaws.com.cn"},
	} {
		t.Run(name, func(t *testing.T) {
			file(".aws/config", "[default]\n"+c.profile)
			file(".aws/credentials", c.credentials)
			defaults := "AWS_ACCESS_KEY_ID= AWS_SECRET_ACCESS_KEY= AWS_CONFIG_FILE= AWS_SHARED_CREDENTIALS_FILE= AWS_EC2_METADATA_DISABLED=true HOME=" + home +
				" AWS_ENDPOINT_URL=http://127.0.0.1:1 AWS_EC2_METADATA_SERVICE_ENDPOINT=MOCK AWS_ENDPOINT_URL_STS=MOCK AWS_ENDPOINT_URL_SSO=MOCK "
			for setting := range strings.FieldsSeq(strings.ReplaceAll(defaults, "MOCK", service) + c.env) {
				variable, value, _ := strings.Cut(setting, "=")
				t.Setenv(variable, value)
				if value == "" {
					os.Unsetenv(variable)
				}
			}
			loader := newAWSLoader(c.id)
			loader.client = identityServiceAt(service)
			v, _, err := loader.load(t.Context())
			if text := fmt.Sprint(err); v.AccessKeyID != c.key || !strings.Contains(text, c.err) || strings.Contains(text, "s3cret") {
				t.Errorf("got key %q and error %v, want %q and %q", v.AccessKeyID, err, c.key, c.err)
			}
			if c.session != "" && v.SessionToken != c.session {
				t.Errorf("got the session %q, want %q", v.SessionToken, c.session)
			}
		})
	}
}

func TestInstanceRoleOfASlowMetadataService(t *testing.T) {
	for name, delay := range map[string]func(*http.Request){
		"a proxy that calls STS first": func(r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/node") {
				time.Sleep(700 * time.Millisecond)
			}
		},
		"a token beyond the hop limit": func(r *http.Request) {
			if r.Method == http.MethodPut {
				<-r.Context().Done()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", serve(t, func(w http.ResponseWriter, r *http.Request) {
				delay(r)
				fakeIdentityService(w, r)
			}))
			t.Setenv("AWS_EC2_METADATA_DISABLED", "false")
			t.Setenv("AWS_ACCESS_KEY_ID", "")
			t.Setenv("HOME", t.TempDir())
			v, _, err := newAWSLoader(AWSIdentity{}).load(t.Context())
			if !strings.HasPrefix(v.AccessKeyID, "instance") {
				t.Errorf("got key %q and error %v", v.AccessKeyID, err)
			}
		})
	}
}

func TestInstanceRoleOutlastsAMetadataOutage(t *testing.T) {
	for profile, want := range map[string]string{"": "instance", "[default]\nrole_arn=r\ncredential_source=Ec2InstanceMetadata": "r-by-instance"} {
		var down atomic.Bool
		service := serve(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case down.Load() && strings.HasPrefix(r.URL.Path, "/latest/"):
				w.WriteHeader(http.StatusServiceUnavailable)
			case strings.HasSuffix(r.URL.Path, "/node"):
				fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":"instance","SecretAccessKey":"s3cret","Expiration":%q}`, time.Now().Add(time.Minute).Format(time.RFC3339))
			default:
				fakeIdentityService(w, r)
			}
		})
		file := filepath.Join(t.TempDir(), "config")
		if err := os.WriteFile(file, []byte(profile), 0o600); err != nil {
			t.Fatal(err)
		}
		for variable, value := range map[string]string{
			"AWS_EC2_METADATA_SERVICE_ENDPOINT": service, "AWS_ENDPOINT_URL_STS": service, "AWS_EC2_METADATA_DISABLED": "false",
			"AWS_ACCESS_KEY_ID": "", "AWS_CONFIG_FILE": file, "HOME": t.TempDir(),
		} {
			t.Setenv(variable, value)
		}
		loader := newAWSLoader(AWSIdentity{})
		_, first, err := loader.load(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		down.Store(true)
		v, expiry, err := loader.load(t.Context())
		if v.AccessKeyID != want || (profile == "" && !expiry.After(first)) {
			t.Errorf("during the outage: got key %q until %v and error %v, want %q beyond %v", v.AccessKeyID, expiry, err, want, first)
		}
		if _, _, err := newAWSLoader(AWSIdentity{}).load(t.Context()); err == nil {
			t.Error("a loader without earlier credentials reports no error")
		}
	}
}
