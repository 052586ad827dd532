package msktest

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The made-up account. The key of the environment is Key, and that of the profile "other" is ProfileKey. STS issues ROLE-1, ROLE-2 and so on
// for Role with ExternalID.
const (
	Region     = "eu-test-1"
	Key        = "ENVIRONMENT"
	ProfileKey = "PROFILE"
	Role       = "arn:aws:iam::123456789012:role/reader"
	ExternalID = "hush-external"
)

// secretOf and tokenOf derive a key's secrets. Both contain "hush", so that a test can search output for them.
func secretOf(key string) string { return "hush/" + key }

func tokenOf(key string) string {
	if !strings.HasPrefix(key, "ROLE-") {
		return ""
	}
	return "hush+token/" + key + "=="
}

// setEnvironment replaces all AWS settings of the process. The endpoints are never restored, so that a renewal that outlasts the test cannot
// reach a real service either.
func setEnvironment(t testing.TB, endpoint string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			_ = os.Unsetenv(name)
		}
	}
	file := filepath.Join(t.TempDir(), "credentials")
	err := os.WriteFile(file, fmt.Appendf(nil, "[other]\naws_access_key_id=%s\naws_secret_access_key=%s\n", ProfileKey, secretOf(ProfileKey)), 0o600)
	for name, value := range map[string]string{
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_EC2_METADATA_SERVICE_ENDPOINT": endpoint, "AWS_ENDPOINT_URL_STS": endpoint,
		"AWS_SHARED_CREDENTIALS_FILE": file, "AWS_CONFIG_FILE": file + ".absent",
	} {
		err = errors.Join(err, os.Setenv(name, value))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_REGION", Region)
	t.Setenv("AWS_ACCESS_KEY_ID", Key)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secretOf(Key))
}

// roleLifetime makes clients renew after a second, because they stop using credentials ten seconds before the expiry.
const roleLifetime = 11 * time.Second

func (b *Broker) serveSTS(w http.ResponseWriter, r *http.Request) {
	const namespace = `xmlns="https://sts.amazonaws.com/doc/2011-06-15/"`
	if r.FormValue("RoleArn") != Role || r.FormValue("ExternalId") != ExternalID || !strings.Contains(r.Header.Get("Authorization"), "Credential="+Key+"/") {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `<ErrorResponse %s><Error><Message>Not authorized</Message></Error></ErrorResponse>`, namespace)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	key := fmt.Sprint("ROLE-", len(b.expiries)+1)
	b.expiries[key] = time.Now().Add(roleLifetime)
	fmt.Fprintf(w, `<AssumeRoleResponse %s><AssumeRoleResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey>
		<SessionToken>%s</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`,
		namespace, key, secretOf(key), tokenOf(key), b.expiries[key].UTC().Format(time.RFC3339Nano))
}

// verify checks a login as aws-msk-iam-auth documents it, and returns its access key.
func (b *Broker) verify(login []byte) (string, error) {
	var fields map[string]string
	if err := json.Unmarshal(login, &fields); err != nil {
		return "", err
	}
	request := presigned{host: host, path: "/", payloadHash: fmt.Sprintf("%x", sha256.Sum256(nil)), query: map[string]string{}}
	for _, name := range []string{"Action", "X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Date", "X-Amz-Expires", "X-Amz-Security-Token", "X-Amz-SignedHeaders"} {
		if value, ok := fields[strings.ToLower(name)]; ok {
			request.query[name] = value
		}
	}
	key, scope, _ := strings.Cut(fields["x-amz-credential"], "/")
	signed, err := time.Parse("20060102T150405Z", fields["x-amz-date"])
	b.mu.Lock()
	expiry := b.expiries[key]
	b.mu.Unlock()
	switch {
	case err != nil || time.Since(signed).Abs() > 15*time.Minute:
		return "", errors.New("the signature has expired")
	case fields["version"] != "2020_10_22" || fields["host"] != host || fields["action"] != "kafka-cluster:Connect":
		return "", errors.New("invalid payload")
	case scope != signed.Format("20060102")+"/"+Region+"/kafka-cluster/aws4_request":
		return "", errors.New("wrong scope")
	case key != Key && key != ProfileKey && time.Now().After(expiry), fields["x-amz-security-token"] != tokenOf(key):
		return "", errors.New("unknown or expired credentials")
	case fields["x-amz-signature"] != request.signature(secretOf(key)):
		return "", errors.New("wrong signature")
	}
	return key, nil
}
