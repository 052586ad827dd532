package compat

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestSupportBundleHasNoSecrets starts a node with secrets in every possible place, and searches its support bundle for them.
func TestSupportBundleHasNoSecrets(t *testing.T) {
	parallel(t)
	notKafka(t)
	dir := t.TempDir()
	var planted []string
	secret := func(where string) string {
		planted = append(planted, "planted-"+where+"-7391")
		return planted[len(planted)-1]
	}
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	streambus := func(in string, args ...string) string {
		t.Helper()
		cmd := exec.Command(program, args...)
		cmd.Stdin = strings.NewReader(in)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("streambus %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return string(out)
	}
	store := secret("store")
	streambus("", "cert", "create-ca", "--dir", dir)
	streambus("", "cert", "create", "node", "--host", "127.0.0.1", "--dir", dir, "--password", store)
	b := newBroker(t)
	admin := secret("scram")
	jaas := fmt.Sprintf(`org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="%s" user_admin="%s" user_bob="%s";`,
		secret("jaas"), planted[len(planted)-1], secret("bob"))
	b.properties = file("server.properties", strings.Join([]string{
		"node.id=1", "log.dirs=" + b.dir, "cluster.listener=" + b.cluster,
		"listeners=SASL_SSL://" + b.addr, "sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN",
		"ssl.keystore.type=PKCS12", "ssl.keystore.location=" + filepath.Join(dir, "node.p12"), "ssl.keystore.password=" + store, "ssl.key.password=" + store,
		"listener.name.sasl_ssl.plain.sasl.jaas.config=" + jaas,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
		"cluster.scram.users=SCRAM-SHA-512=[name=admin,password=" + admin + "]",
		"cluster.secret.file=" + file("cluster-secret", secret("cluster")+"\n"),
		"sasl.oauthbearer.expected.issuer=https://user:" + secret("url") + "@issuer.example/",
		"my.plugin.password=" + secret("unknown-property"),
		"slow.request.ms=1",
	}, "\n"))
	b.env = append(os.Environ(), "KAFKA_MY_PLUGIN_TOKEN="+secret("environment"), "OTHER_PASSWORD="+secret("other-variable"))
	b.exec()
	eventually(t, "the broker serves", func() bool {
		b.alive()
		return b.saysReady() == nil
	})
	login := []string{
		"-b", b.addr, "--tls-ca", filepath.Join(dir, "ca.pem"), "--sasl-mechanism", "SCRAM-SHA-512", "--sasl-user", "admin",
		"--sasl-password-file", file("password", admin), "--timeout", "60s",
	}
	streambus("", append([]string{"topic", "create", "orders"}, login...)...)
	streambus(secret("record")+"\n", append([]string{"produce", "orders"}, login...)...)
	streambus("", append([]string{"user", "add", "alice", "--password-file", file("alice", secret("alice"))}, login...)...)

	if out, err := exec.Command(program, "debug", "bundle", filepath.Join(dir, "none.tar.gz"), "--admin", "http://"+b.admin).CombinedOutput(); err == nil {
		t.Errorf("without a login: %s", out)
	}
	path := filepath.Join(dir, "bundle.tar.gz")
	streambus("", append([]string{"debug", "bundle", path, "--admin", "http://" + b.admin, "--profile-time", "1s"}, login...)...)
	files := unpack(t, path)
	for _, name := range []string{
		"cluster.json", "topics.json", "configs-brokers.json", "node-1/metrics.txt", "node-1/history.json", "node-1/log.txt", "node-1/slow-requests.json",
		"node-1/heap.pprof", "node-1/cpu.pprof", "node-1/goroutine.txt", "node-1/goroutineleak.txt",
	} {
		if len(files["streambus-bundle/"+name]) == 0 {
			t.Errorf("%s is missing or empty", name)
		}
	}
	if !bytes.Contains(files["streambus-bundle/configs-brokers.json"], []byte("ssl.keystore.location")) {
		t.Errorf("the configuration is missing: %s", files["streambus-bundle/configs-brokers.json"])
	}
	for name, content := range files {
		if zip, err := gzip.NewReader(bytes.NewReader(content)); err == nil { // a profile
			if content, err = io.ReadAll(zip); err != nil {
				t.Fatal(err)
			}
		}
		for _, s := range planted {
			for _, form := range formsOf(s) {
				if bytes.Contains(content, []byte(form)) {
					t.Errorf("%s has %s, as %s", name, s, form)
				}
			}
		}
	}
}

// formsOf are a secret as it is, in hex, and in base64 wherever it begins in a longer text.
func formsOf(secret string) []string {
	forms := []string{secret, hex.EncodeToString([]byte(secret))}
	for before := range 3 {
		encoded := base64.RawStdEncoding.EncodeToString([]byte(strings.Repeat("x", before) + secret))
		forms = append(forms, encoded[before+1:len(encoded)-2]) // without what neighbours change
	}
	return forms
}

func unpack(t *testing.T, path string) map[string][]byte {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	zip, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{}
	for archive := tar.NewReader(zip); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		if files[h.Name], err = io.ReadAll(archive); err != nil {
			t.Fatal(err)
		}
	}
}
