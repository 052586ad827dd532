package compat

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// company is a cluster that uses companyServices. The group billing may use the topics invoices and salaries, but interns are denied
// salaries. The group legal may use contracts.
type company struct {
	companyServices
	*cluster
	console string   // a load balancer that sends each request to the next node
	sasl    []string // by node; that of node 3 is a gateway
}

func startCompany(t *testing.T) *company {
	c := &company{companyServices: companyServices{dir: t.TempDir()}, cluster: newCluster(t, nil), sasl: freePorts(t, clusterNodes)}
	var requests atomic.Int32
	balancer := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme = "http"
		r.Out.URL.Host = c.nodes[requests.Add(1)%clusterNodes].admin
	}})
	t.Cleanup(balancer.Close)
	c.console = balancer.URL
	c.startDirectory(t)
	c.startProvider(t, c.console+"/oidc/callback")
	for i, b := range c.nodes {
		listeners := "PLAINTEXT://" + b.addr + ",SASL_PLAINTEXT://" + c.sasl[i]
		b.flags = append(b.clusterFlags(), "--data-dir", b.dir, "--cluster-listen", b.cluster)
		b.properties = c.write(t, portOf(b.addr), strings.Join([]string{
			"listeners=" + listeners, "advertised.listeners=" + listeners, "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
			"listener.name.sasl_plaintext.gateway=" + []string{"false", "false", "true"}[i],
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
			"cluster.secret.file=" + c.write(t, "secret", strings.Repeat("cluster-secret", 3)), "audit.file=" + b.logPath + ".audit",
			// StartTLS, TLS, and failover from a server that does not speak TLS.
			"sasl.ldap.urls=" + []string{c.ldap, c.ldaps, strings.Replace(c.ldap, "ldap", "ldaps", 1) + "," + c.ldaps}[i],
			"sasl.ldap.ca.file=" + c.ca, "sasl.ldap.bind.dn=" + ldapManager, "sasl.ldap.bind.password=manager-secret",
			"sasl.ldap.user.search.base=ou=people,dc=example,dc=com", "sasl.ldap.group.search.base=ou=groups,dc=example,dc=com",
			"sasl.ldap.group.lookup=nested", "sasl.ldap.cache.ms=500", "sasl.ldap.timeout.ms=30000",
			"admin.oidc.issuer.url=" + c.issuer, "admin.oidc.client.id=console", "admin.oidc.client.secret=console-secret",
			"admin.oidc.redirect.url=" + c.console + "/oidc/callback", "sasl.oauthbearer.issuer.urls=" + c.issuer,
			"sasl.oauthbearer.expected.audience=streambus", "sasl.oauthbearer.groups.claim.name=groups", "sasl.oauthbearer.required.scope=profile",
		}, "\n"))
	}
	c.start()
	mustAt(t, c.cluster, "acl add --allow-principal Group:billing --operation All --topic invoices --topic salaries")
	mustAt(t, c.cluster, "acl add --allow-principal Group:legal --operation All --topic contracts")
	mustAt(t, c.cluster, "acl add --deny-principal Group:interns --operation All --topic salaries")
	for _, topic := range []string{"invoices", "salaries", "contracts"} {
		c.createTopic(topic, 1)
	}
	return c
}

func TestCompanyLogins(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	t.Parallel()
	c := startCompany(t)
	t.Run("franz-go", c.testFranzGo)
	t.Run("kcat", c.testKcat)
	t.Run("Java", c.testJava)
	t.Run("explain", c.testExplain)
	t.Run("browser", c.testBrowser)
	t.Run("directory changes", c.testDirectoryChanges)
	t.Run("audit and secrets", c.testAuditAndSecrets)
}

// produceWithPassword only logs in if topic is empty.
func produceWithPassword(t *testing.T, addr, user, password, topic string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := client.Ping(ctx); err != nil || topic == "" {
		return err
	}
	return client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("paid")}).FirstErr()
}

func (c *company) testFranzGo(t *testing.T) {
	for _, addr := range c.sasl {
		for _, try := range []struct {
			user, password, topic string
			want                  error
		}{
			{"alice", "user-secret", "salaries", nil},
			{"alice", "user-secret", "contracts", kerr.TopicAuthorizationFailed},
			{"bob", "user-secret", "invoices", nil},
			{"BOB", "user-secret", "salaries", kerr.TopicAuthorizationFailed},
			{"alice", "wrong", "invoices", kerr.SaslAuthenticationFailed},
			{"ali*", "user-secret", "invoices", kerr.SaslAuthenticationFailed},
		} {
			if err := produceWithPassword(t, addr, try.user, try.password, try.topic); !errors.Is(err, try.want) {
				t.Errorf("%s, %+v: %v", addr, try, err)
			}
		}
	}
}

func (c *company) testKcat(t *testing.T) {
	needTool(t, "kcat")
	for user, want := range map[string]string{"alice": "paid", "bob": "Topic authorization failed"} {
		said := runTool(t, strings.Fields("kcat -C -c 1 -e -m 60 -t salaries -b "+c.sasl[0]+
			" -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.password=user-secret -X sasl.username="+user), "")
		if !strings.Contains(said.out+said.err, want) {
			t.Errorf("%s: %+v, want %q", user, said, want)
		}
	}
}

func (c *company) testJava(t *testing.T) {
	x := startTools(t, &broker{addr: c.sasl[1]})
	for user, want := range map[string]string{"alice": "invoices salaries", "bob": "invoices"} {
		properties := c.write(t, "client.properties", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="+
			`org.apache.kafka.common.security.plain.PlainLoginModule required password="user-secret" username="`+user+`";`)
		if said := x.call(t, "", "TopicCommand", "--list", "--command-config", properties); squeeze(said.out) != want {
			t.Errorf("%s: %+v, want %s", user, said, want)
		}
	}
	x.callExactly(t, "", "AclCommand", "--bootstrap-server", c.nodes[0].addr, "--add", "--allow-principal", "Group:auditors", "--operation", "Describe", "--cluster")
	awaitSaid(t, c.cluster, "acl explain --principal carol --member-of auditors --operation describe --cluster", "Group:auditors", true)
}

func (c *company) testExplain(t *testing.T) {
	for flags, want := range map[string]string{
		"":                                    "super.users",
		"--principal bob":                     "no ACL allows",
		"--principal bob --member-of billing": "Group:billing ALLOW",
		"--principal bob --member-of billing --member-of interns": "Group:interns DENY",
	} {
		if got := mustAt(t, c.cluster, "acl explain --operation read --topic salaries "+flags); !strings.Contains(squeeze(got), want) {
			t.Errorf("%s: %s, want %q", flags, got, want)
		}
	}
}

var companyTopics = regexp.MustCompile(`contracts|invoices|salaries`)

func topicsIn(text string) string { return strings.Join(companyTopics.FindAllString(text, -1), " ") }

func (c *company) testBrowser(t *testing.T) {
	browser := startBrowser(t)
	visible := func() string {
		var text string
		browse(t, browser, chromedp.Navigate(c.console+"/topics"), evaluate(`document.querySelector("main").innerText`, &text))
		return topicsIn(text)
	}
	expectOnAllNodes := func(want string) {
		t.Helper()
		for range clusterNodes {
			var text string
			browse(t, browser, evaluate(`fetch("/v1/topics").then((r) => r.text())`, &text, chromedp.EvalAwaitPromise))
			if topicsIn(text) != want {
				t.Errorf("got %s, want the topics %q", text, want)
			}
		}
	}
	browse(t, browser, chromedp.Navigate(c.console+"/topics"), shows("Log in with SSO"))
	auditPage(t, browser, axe(t), "/login-sso")
	browse(t, browser, activate(".notice a"), pageSatisfies(`!!(document.querySelector("#account").value = "alice")`), activate("#submit"), shows("invoices"))
	if got := visible(); got != "invoices salaries" {
		t.Errorf("the group billing sees %q", got)
	}
	expectOnAllNodes("invoices salaries")

	profiles := c.logInByDevice(t, browser)
	c.write(t, "accounts", `{"alice":["legal"]}`)
	c.testRefreshAndLogout(t, profiles)
	eventually(t, "a refresh brings the new group", func() bool { return visible() == "contracts" })
	browse(t, browser, activate(`[action="/logout"] button`), shows("session has ended"), activate(".notice a"), activate("#confirm"),
		shows("Provider session ended"), chromedp.Navigate(c.console+"/topics"), shows("Log in with SSO"))

	browse(t, browser, chromedp.SendKeys(chromedp.CSS("[name=user]"), "bob"), chromedp.SendKeys(chromedp.CSS("[name=password]"), "user-secret"),
		activate("main form button"), shows("invoices"))
	expectOnAllNodes("invoices")
}

func withProfiles(file, words string) *exec.Cmd {
	return exec.Command(program, append(strings.Fields(words), "--config-file", file)...)
}

func (c *company) logInByDevice(t *testing.T, browser context.Context) (profiles string) {
	profiles = filepath.Join(c.dir, "config.yaml")
	runClient(t, "", withProfiles(profiles, "profile add company -b "+c.sasl[0]).Args...)
	login := exec.CommandContext(t.Context(), program, "login", "--config-file", profiles, "--oidc-client-id", "cli", "--issuer", c.issuer)
	stderr, _ := login.StderrPipe()
	if err := login.Start(); err != nil {
		t.Fatal(err)
	}
	prompt, _ := bufio.NewReader(stderr).ReadString('\n')
	if !strings.HasPrefix(prompt, "streambus: open ") {
		t.Fatal(prompt)
	}
	browse(t, browser, chromedp.Navigate(strings.Fields(prompt)[2]), activate("#confirm"), shows("Device confirmed"))
	if rest, _ := io.ReadAll(stderr); login.Wait() != nil {
		t.Fatalf("login: %s", rest)
	}
	if info, err := os.Stat(profiles); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the profiles: %v, %v", info, err)
	}
	return profiles
}

func (c *company) testRefreshAndLogout(t *testing.T, profiles string) {
	run := func(words string) string {
		out, _ := withProfiles(profiles, words).CombinedOutput()
		return strings.TrimSpace(string(out))
	}
	token := run("login --print-token")
	request, _ := http.NewRequest(http.MethodGet, c.console+"/v1/topics", nil)
	request.Header.Set("Authorization", "Bearer "+token)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); topicsIn(string(body)) != "invoices salaries" {
		t.Errorf("the API with the token: %s", body)
	}
	if strings.Contains(run("profile show -o json"), token) {
		t.Error("profile show prints the token")
	}
	expired := func() string {
		return regexp.MustCompile(`(refresh-at|expires): \d{4}-\d\d-\d\d`).ReplaceAllString(tail(profiles, 100), "$1: 2000-01-01")
	}
	c.write(t, "config.yaml", expired())
	var commands sync.WaitGroup
	for range 3 { // the provider revokes a grant whose refresh token is used twice
		commands.Go(func() {
			if out := run("topic list"); topicsIn(out) != "contracts" {
				t.Errorf("after a refresh: %s", out)
			}
		})
	}
	commands.Wait()
	stolen := expired()
	if out := run("logout") + run("topic list"); !strings.Contains(out, "not logged in") {
		t.Errorf("after the logout: %s", out)
	}
	c.write(t, "config.yaml", stolen)
	if out := run("topic list"); !strings.Contains(out, "invalid_grant") {
		t.Errorf("with a copy of the profile: %s", out)
	}
}

func (c *company) testDirectoryChanges(t *testing.T) {
	// A cached login may expire between two connections of a client, whose producer would then retry until its timeout.
	await := func(user, topic string, want error) {
		t.Helper()
		eventually(t, user+" gets "+want.Error(), func() bool {
			return errors.Is(produceWithPassword(t, c.sasl[2], user, "user-secret", topic), want)
		})
	}
	c.modify(t, "dn: cn=billing,ou=groups,dc=example,dc=com\nchangetype: modify\ndelete: member\nmember: "+userDN("alice"))
	await("alice", "invoices", kerr.TopicAuthorizationFailed)
	c.modify(t, "dn: "+userDN("alice")+"\nchangetype: delete")
	await("alice", "", kerr.SaslAuthenticationFailed)
	c.slapd.Kill()
	await("bob", "", io.EOF) // which franz-go retries
	t.Run("CLI", func(t *testing.T) {
		login := " --sasl-user bob --sasl-password-file " + c.write(t, "password", "user-secret")
		for _, command := range []string{"topic list", "doctor"} {
			refusedAt(t, &broker{addr: c.sasl[2]}, command+login, "may be unavailable")
		}
	})
	eventually(t, "health names the directory", func() bool {
		report, _ := commandAt(c.cluster, "cluster health")
		return strings.Contains(report, c.ldaps)
	})
}

func (c *company) testAuditAndSecrets(t *testing.T) {
	written := mustAt(t, c.cluster, "config describe broker 1 --all")
	for _, b := range c.nodes {
		written += b.logText() + tail(b.logPath+".audit", 10_000)
	}
	for _, want := range []string{`"denied","principal":"User:alice".*"groups":"billing"`, `"/oidc/callback".*"groups":"billing"`, "sasl.ldap.bind.password"} {
		if !regexp.MustCompile(want).MatchString(written) {
			t.Errorf("no line matches %s", want)
		}
	}
	if leak := regexp.MustCompile(`.*((user|manager|console)-secret|eyJhbGci).*`).FindString(written); leak != "" {
		t.Errorf("a secret is exposed: %s", leak)
	}
}
