package compat

import (
	"bufio"
	"context"
	"encoding/json"
	"html"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/testing/launcher"
)

// keycloak is a Keycloak server on loopback with the realm of drivers/keycloak/realm.json, which follows the manual's steps.
type keycloak struct {
	home, addr, issuer string
	process            *launcher.Process
}

const keycloakSecret = "CLIENT_SECRET" // as in the manual

// prepareKeycloak makes a home directory that shares the installed libraries.
func prepareKeycloak(t *testing.T) *keycloak {
	installed := strings.TrimSpace(string(runClient(t, "", "bash", "-c", "source drivers/keycloak/folders.sh; keycloak_folder")))
	if _, err := os.Stat(filepath.Join(installed, "complete")); err != nil {
		leaveOut(t, "Keycloak is not installed: run compat-tests/setup.sh")
	}
	k := &keycloak{home: t.TempDir(), addr: freePorts(t, 1)[0]}
	k.issuer = "http://" + k.addr + "/realms/main"
	noError(t, os.CopyFS(filepath.Join(k.home, "bin"), os.DirFS(filepath.Join(installed, "bin"))))
	for _, name := range []string{"lib", "conf", "providers", "themes"} {
		noError(t, os.Symlink(filepath.Join(installed, name), filepath.Join(k.home, name)))
	}
	t.Cleanup(func() {
		k.stop()
		if t.Failed() {
			t.Logf("end of Keycloak's log:\n%s", tail(filepath.Join(k.home, "log"), 40))
		}
	})
	return k
}

func (k *keycloak) importRealm(t *testing.T, console string) {
	realm, err := os.ReadFile("drivers/keycloak/realm.json")
	noError(t, err)
	noError(t, os.MkdirAll(filepath.Join(k.home, "data/import"), 0o700))
	noError(t, os.WriteFile(filepath.Join(k.home, "data/import/main-realm.json"), []byte(strings.ReplaceAll(string(realm), "CONSOLE_URL", console)), 0o600))
}

func (k *keycloak) start(t *testing.T) {
	cmd := exec.Command(filepath.Join(k.home, "bin/kc.sh"), "start", "--optimized", "--import-realm", "--cache=local", "--hostname=http://"+k.addr,
		"--http-enabled=true", "--http-host=127.0.0.1", "--http-port="+portOf(k.addr))
	cmd.Env = append(os.Environ(), "JAVA_OPTS_KC_HEAP=-Xmx768m", "JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1 -Djava.io.tmpdir="+k.home)
	k.process = launch(t, cmd, filepath.Join(k.home, "log"))
	eventuallyWithin(t, 3*waitTimeout, "Keycloak serves the realm", func() bool {
		response, err := http.Get(k.issuer + "/protocol/openid-connect/certs")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
}

// stop is graceful, because the embedded database would lose its last changes.
func (k *keycloak) stop() {
	if k.process.Running() {
		_ = k.process.Stop(context.Background(), syscall.SIGTERM) // it may have exited
	}
}

// administer calls the realm's admin API.
func (k *keycloak) administer(t *testing.T, method, path string, result any) {
	t.Helper()
	response, err := http.PostForm(k.issuer+"/protocol/openid-connect/token",
		url.Values{"grant_type": {"client_credentials"}, "client_id": {"operator"}, "client_secret": {keycloakSecret}})
	noError(t, err)
	defer response.Body.Close()
	var grant struct {
		Token string `json:"access_token"`
	}
	noError(t, json.NewDecoder(response.Body).Decode(&grant))
	status, body := httpCall(t, bearerClient(grant.Token), method, "http://"+k.addr+"/admin/realms/main"+path, "")
	if status >= 300 {
		t.Fatalf("%s %s: %d %s", method, path, status, body)
	}
	if result != nil {
		noError(t, json.Unmarshal([]byte(body), result))
	}
}

var (
	keycloakForm = regexp.MustCompile(`<form[^>]* action="([^"]*(login-actions|device)[^"]*)"`)
	consentCode  = regexp.MustCompile(`name="code" value="([^"]*)"`)
)

// logIn opens an address, submits Keycloak's forms for the password and the consent, and returns the last page.
func (k *keycloak) logIn(t *testing.T, browser *http.Client, address, user string) string {
	t.Helper()
	response, err := browser.Get(address)
	for range 4 {
		noError(t, err)
		page, _ := io.ReadAll(response.Body)
		response.Body.Close()
		form := keycloakForm.FindSubmatch(page)
		if form == nil {
			return string(page)
		}
		values := url.Values{"username": {user}, "password": {"user-secret"}}
		if code := consentCode.FindSubmatch(page); code != nil {
			values = url.Values{"code": {string(code[1])}, "accept": {"Yes"}}
		}
		action, _ := response.Request.URL.Parse(html.UnescapeString(string(form[1])))
		response, err = browser.PostForm(action.String(), values)
	}
	t.Fatalf("Keycloak does not log %s in", user)
	return ""
}

// logInByDevice returns the file with the profile.
func (k *keycloak) logInByDevice(t *testing.T, listener, user string) (profiles string) {
	profiles = filepath.Join(t.TempDir(), "config.yaml")
	runClient(t, "", withProfiles(profiles, "profile add company -b "+listener).Args...)
	login := exec.CommandContext(t.Context(), program, "login", "--config-file", profiles, "--oidc-client-id", "streambus-cli", "--issuer", k.issuer)
	pipe, _ := login.StderrPipe()
	noError(t, login.Start())
	stderr := bufio.NewReader(pipe)
	prompt, _ := stderr.ReadString('\n')
	if !strings.HasPrefix(prompt, "streambus: open ") {
		t.Fatal(prompt)
	}
	if page := k.logIn(t, newWebSession(), strings.Fields(prompt)[2], user); !strings.Contains(page, "Successful") {
		t.Fatalf("the device was not confirmed: %s", page)
	}
	if rest, _ := io.ReadAll(stderr); login.Wait() != nil {
		t.Fatalf("login: %s", rest)
	}
	return profiles
}

// TestKeycloak uses the manual's properties with Keycloak. It is serial, because a login gives Keycloak only seconds to respond.
func TestKeycloak(t *testing.T) {
	notKafka(t)
	needJava(t)
	k := prepareKeycloak(t)
	properties := []string{"super.users=User:ANONYMOUS", "listener.name.sasl_plaintext.sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.required.claim=groups=/kafka"}
	for _, line := range manualProperties(t, "### Keycloak") {
		if !strings.HasPrefix(line, "admin.oidc.redirect.url=") { // derived from the admin listener
			properties = append(properties, strings.ReplaceAll(line, "https://sso.example.com/realms/main", k.issuer))
		}
	}
	b, sasl := prepareWithUsers(t, nil, properties...)
	console := "http://" + b.admin
	k.importRealm(t, console)
	k.start(t)
	b.start()
	mustAt(t, b, "acl add --allow-principal Group:/kafka --operation All --topic * --group *")
	mustAt(t, b, "acl add --deny-principal Group:/interns --operation All --topic salaries")
	mustAt(t, b, "acl add --deny-principal User:alice --operation All --topic contracts")
	for _, topic := range []string{"contracts", "invoices", "salaries"} {
		createTopic(t, b, topic, 1)
	}

	t.Run("people", func(t *testing.T) {
		for user, want := range map[string]string{"alice": "invoices salaries", "bob": "contracts invoices", "guest": ""} {
			browser := newWebSession()
			page := k.logIn(t, browser, console+"/oidc/login", user)
			_, listed := httpCall(t, browser, http.MethodGet, console+"/v1/topics", "")
			printed := runWithProfiles(k.logInByDevice(t, sasl, user), "topic list")
			if topicsIn(listed) != want || topicsIn(printed) != want {
				t.Errorf("%s, want %q:\nconsole: %s\ncommand line: %s\npage after the login: %s", user, want, listed, printed, page)
			}
			if reason := "may not log in"; want == "" && (!strings.Contains(page, reason) || !strings.Contains(printed, reason)) {
				t.Errorf("%s is not told the reason:\nconsole: %s\ncommand line: %s", user, page, printed)
			}
		}
	})
	t.Run("withdrawn key", func(t *testing.T) {
		old := k.logInByDevice(t, sasl, "alice")
		var keys []struct{ ID string }
		k.administer(t, http.MethodGet, "/components?type=org.keycloak.keys.KeyProvider&name=rsa-generated", &keys)
		k.administer(t, http.MethodDelete, "/components/"+keys[0].ID, nil)
		// Keycloak generates the next key when it signs a token, here the operator's. On a busy CPU that outlasts the timeout of a login.
		k.administer(t, http.MethodGet, "/keys", nil)
		current := k.logInByDevice(t, sasl, "alice")
		mustAt(t, b, "cluster refresh-keys")
		if out := runWithProfiles(old, "topic list"); !strings.Contains(out, "rejected the token") {
			t.Errorf("with the withdrawn key: %s", out)
		}
		if out := runWithProfiles(current, "topic list"); topicsIn(out) != "invoices salaries" {
			t.Errorf("with the next key: %s", out)
		}
	})
	t.Run("outage", func(t *testing.T) {
		rideOutOutage(t, providerOutage{
			node: b, listener: sasl, provider: k.addr, stop: k.stop, start: func() { k.start(t) },
			login: map[string]string{ // its tokens last 20 seconds, so they expire during the outage
				"security.protocol": "sasl_plaintext", "sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.method": "oidc",
				"sasl.oauthbearer.client.id": "application", "sasl.oauthbearer.client.secret": keycloakSecret,
				"sasl.oauthbearer.token.endpoint.url": k.issuer + "/protocol/openid-connect/token",
			},
		})
	})
}
