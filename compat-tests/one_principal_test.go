package compat

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ssoCluster is three nodes with every way in for a token. Each accepts the provider by discovery, by its JWKS URL, at a gateway, and
// over HTTP. Its ACLs make the visible topics depend on both the user and the groups.
type ssoCluster struct {
	*cluster
	provider *openIDProvider
	ports    []ssoPorts // by node
}

type ssoPorts struct{ discovery, jwks, gateway, rest, registry string }

func (c *ssoCluster) properties(i int) []string {
	b := c.nodes[i]
	p := c.ports[i]
	listeners := "PLAINTEXT://" + b.addr + ",DISCOVERY://" + p.discovery + ",JWKS://" + p.jwks + ",GATEWAY://" + p.gateway
	return []string{
		"listeners=" + listeners, "advertised.listeners=" + listeners, "listener.name.gateway.gateway=true",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,DISCOVERY:SASL_PLAINTEXT,JWKS:SASL_PLAINTEXT,GATEWAY:SASL_PLAINTEXT",
		"rest.listener=" + p.rest, "schema.registry.listener=" + p.registry, "cluster.secret.file=" + filepath.Join(filepath.Dir(c.nodes[0].logPath), "secret"),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
		"offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0", "share.coordinator.state.topic.num.partitions=1",
		"sasl.enabled.mechanisms=OAUTHBEARER", "sasl.oauthbearer.issuer.urls=" + c.provider.URL, "listener.name.jwks.sasl.oauthbearer.issuer.urls=",
		"listener.name.jwks.sasl.oauthbearer.jwks.endpoint.url=" + c.provider.URL + "/keys", "listener.name.jwks.sasl.oauthbearer.expected.issuer=" + c.provider.URL,
		"admin.oidc.issuer.url=" + c.provider.URL, "admin.oidc.client.id=console", "sasl.oauthbearer.expected.audience=streambus,console",
		"sasl.oauthbearer.sub.claim.name=login", "sasl.oauthbearer.groups.claim.name=groups", "sasl.oauthbearer.required.claim=groups=staff",
		"sasl.oauthbearer.jwks.endpoint.refresh.ms=3600000", "connection.failed.authentication.delay.ms=0",
	}
}

func writeProperties(t *testing.T, lines []string) string {
	path := filepath.Join(t.TempDir(), "server.properties")
	noError(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
	return path
}

func startSSOCluster(t *testing.T) *ssoCluster {
	c := &ssoCluster{cluster: newCluster(t, nil), provider: startOpenIDProvider(t)}
	noError(t, os.WriteFile(filepath.Join(filepath.Dir(c.nodes[0].logPath), "secret"), []byte(strings.Repeat("cluster-secret", 3)), 0o600))
	for i, b := range c.nodes {
		free := freePorts(t, 5)
		c.ports = append(c.ports, ssoPorts{free[0], free[1], free[2], free[3], free[4]})
		b.flags = append(b.clusterFlags(), "--data-dir", b.dir, "--cluster-listen", b.cluster)
		b.properties = writeProperties(t, c.properties(i))
	}
	c.start()
	mustAt(t, c.cluster, "acl add --allow-principal Group:staff --operation All --topic * --group *")
	mustAt(t, c.cluster, "acl add --deny-principal User:bob --operation All --topic salaries")
	mustAt(t, c.cluster, "acl add --deny-principal Group:interns --operation All --topic contracts")
	for _, topic := range []string{"salaries", "contracts", "invoices"} {
		c.createTopic(topic, 1)
		eventually(t, "the registry has a subject for "+topic, func() bool {
			status, _ := httpCall(t, bearerClient(c.provider.accessToken(member("alice"))), http.MethodPost,
				"http://"+c.ports[0].registry+"/subjects/"+topic+"-value/versions", `{"schema":"\"string\""}`)
			return status == http.StatusOK
		})
	}
	for i := range c.nodes { // so it has all earlier metadata too
		eventually(t, "each node knows the last topic and subject", func() bool {
			token := c.provider.accessToken(member("alice"))
			_, subjects := httpCall(t, bearerClient(token), http.MethodGet, "http://"+c.ports[i].registry+"/subjects", "")
			return strings.Contains(subjects, "invoices") && strings.Contains(topicsAt(t, c.ports[i].discovery, token), "invoices")
		})
	}
	return c
}

func member(login string, groups ...string) tokenClaims {
	return tokenClaims{"sub": "id-of-" + login, "login": login, "groups": append(groups, "staff")}
}

// logInWithToken returns an authenticated connection, or the broker's challenge.
func logInWithToken(t *testing.T, addr, token string) (w *wire, challenge string) {
	w = openWire(t, addr)
	w.must(t, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "OAUTHBEARER"})
	response := w.must(t, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("n,,\x01auth=Bearer " + token + "\x01\x01")}).(*kmsg.SASLAuthenticateResponse)
	if response.ErrorCode != 0 {
		t.Fatalf("%s: error %d", addr, response.ErrorCode)
	}
	return w, string(response.SASLAuthBytes)
}

// topicsAt returns the names of the topics that a Kafka listener shows, or its challenge.
func topicsAt(t *testing.T, addr, token string) (text string) {
	w, text := logInWithToken(t, addr, token)
	defer w.close()
	if text == "" {
		for _, topic := range w.must(t, &kmsg.MetadataRequest{Version: 4}).(*kmsg.MetadataResponse).Topics {
			text += *topic.Topic + " "
		}
	}
	return text
}

func sortedTopics(text string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(companyTopics.FindAllString(text, -1)))), " ")
}

// listByToken lists the topics in every way that takes a token, on every node.
func (c *ssoCluster) listByToken(t *testing.T, token string) map[string]string {
	responses := map[string]string{}
	for i, b := range c.nodes {
		p := c.ports[i]
		for way, addr := range map[string]string{"discovery": p.discovery, "JWKS URL": p.jwks, "gateway": p.gateway} {
			responses[fmt.Sprintf("%s of node %d", way, b.id)] = topicsAt(t, addr, token)
		}
		c.listOverHTTP(t, bearerClient(token), responses, b.admin)
		for way, address := range map[string]string{"REST proxy": p.rest + "/topics", "schema registry": p.registry + "/subjects"} {
			_, responses[fmt.Sprintf("%s of node %d", way, b.id)] = httpCall(t, bearerClient(token), http.MethodGet, "http://"+address, "")
		}
	}
	return responses
}

func (c *ssoCluster) listOverHTTP(t *testing.T, client *http.Client, responses map[string]string, admin string) {
	for _, path := range []string{"/v1/topics", "/topics", "/schema-registry/subjects"} {
		_, responses[admin+path] = httpCall(t, client, http.MethodGet, "http://"+admin+path, "")
	}
	const procedure = "/streambus.v1.TopicService/ListTopics"
	_, responses[admin+procedure] = httpCall(t, client, http.MethodPost, "http://"+admin+procedure, "{}")
}

// listBySession logs in to the first node's console, and lists the topics on every node. page is the end of the login.
func (c *ssoCluster) listBySession(t *testing.T, id, access tokenClaims) (responses map[string]string, page string) {
	c.provider.setUser(id, access)
	browser := newWebSession()
	_, page = httpCall(t, browser, http.MethodGet, "http://"+c.nodes[0].admin+"/oidc/login?to=/console.css", "")
	responses = map[string]string{}
	for _, b := range c.nodes {
		c.listOverHTTP(t, browser, responses, b.admin)
	}
	return responses, html.UnescapeString(page)
}

func expectEverywhere(t *testing.T, who string, responses map[string]string, topics, reason string) {
	t.Helper()
	for way, response := range responses {
		if sortedTopics(response) != topics || !strings.Contains(response, reason) {
			t.Errorf("%s at %s: want the topics %q and the text %q in %.2000s", who, way, topics, reason, response)
		}
	}
}

// TestSSOAuthenticationMatrix runs the authentication matrix of single sign-on against the built binary.
func TestSSOAuthenticationMatrix(t *testing.T) {
	notKafka(t)
	t.Parallel()
	c := startSSOCluster(t)
	t.Run("every way in", c.testEveryWayIn)
	t.Run("tokens that differ", c.testDifferingTokens)
	t.Run("listeners that differ", c.testDifferingListeners)
	t.Run("device flow", c.testDeviceFlow)
	t.Run("running commands", c.testRunningCommands)
	t.Run("withdrawn key", c.testWithdrawnKey)
	t.Run("nodes that differ", c.testDifferingNodes)
}

func (c *ssoCluster) testEveryWayIn(t *testing.T) {
	for _, user := range []struct {
		claims         tokenClaims
		topics, reason string
	}{
		{member("alice"), "contracts invoices salaries", ""},
		{member("bob"), "contracts invoices", ""},
		{member("carol", "interns"), "invoices salaries", ""},
		{tokenClaims{"sub": "1", "login": "guest"}, "", "required value in claim groups"},
	} {
		name := fmt.Sprint(user.claims["login"])
		expectEverywhere(t, name, c.listByToken(t, c.provider.accessToken(user.claims)), user.topics, user.reason)
		responses, page := c.listBySession(t, user.claims, user.claims)
		expectEverywhere(t, "the session of "+name, responses, user.topics, "")
		expectEverywhere(t, name, map[string]string{"the login": page}, "", user.reason)
	}
}

func (c *ssoCluster) testDifferingTokens(t *testing.T) {
	for reason, tokens := range map[string][2]tokenClaims{
		`claim login is "00u1" in the ID token, but "bob" in the access token`:       {member("00u1"), member("bob")},
		"claim groups differs between the ID token and the access token, in interns": {member("carol"), member("carol", "interns")},
	} {
		responses, page := c.listBySession(t, tokens[0], tokens[1])
		expectEverywhere(t, reason, responses, "", "")
		expectEverywhere(t, "a user", map[string]string{"the login": page}, "", reason)
	}
	idToken := member("00u1")
	idToken["aud"] = "console"
	idToken["nonce"] = "n"
	expectEverywhere(t, "an ID token", c.listByToken(t, c.provider.accessToken(idToken)), "", "claim nonce shows that this is an ID token")
}

func (c *ssoCluster) testDifferingListeners(t *testing.T) {
	for _, listener := range []string{"discovery", "jwks.oauthbearer", "gateway", "admin", "rest", "registry"} {
		for property, want := range map[string]string{"sub.claim.name=email": `user from claim "email"`, "groups.claim.name=": `groups from claim ""`} {
			b := prepareBroker(t, 1)
			free := freePorts(t, 5)
			alone := &ssoCluster{&cluster{nodes: []*broker{b}}, c.provider, []ssoPorts{{free[0], free[1], free[2], free[3], free[4]}}}
			setting := "listener.name." + listener + ".sasl.oauthbearer." + property
			ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
			serve := exec.CommandContext(ctx, program, "serve", "--data-dir", b.dir, "--cluster-listen", b.cluster, "--admin-listen", b.admin,
				"--config", writeProperties(t, append(alone.properties(0), setting, "cluster.secret.file=")))
			serve.SysProcAttr = dieWithParent()
			out, err := serve.CombinedOutput()
			cancel()
			if err == nil || !strings.Contains(strings.ReplaceAll(string(out), `\"`, `"`), want) {
				t.Fatalf("a start with %s: %v, want %q in:\n%s", setting, err, want, out)
			}
		}
	}
}

// logIn returns the file of profiles, and the output of the login.
func (c *ssoCluster) logIn(t *testing.T, claims tokenClaims, flags string) (profiles, out string) {
	c.provider.setUser(claims, claims)
	profiles = filepath.Join(t.TempDir(), "config.yaml")
	runClient(t, "", withProfiles(profiles, "profile add company -b "+c.ports[0].discovery).Args...)
	return profiles, runWithProfiles(profiles, "login --oidc-client-id cli --issuer "+c.provider.URL+" "+flags)
}

func (c *ssoCluster) testDeviceFlow(t *testing.T) {
	for flags, want := range map[string][2]string{ // in the output of the login, and of a command
		"--audience streambus":   {"logged in", "invoices"},
		"":                       {"--audience", "rejected the token (SASL_AUTHENTICATION_FAILED"},
		"--audience account":     {"logged in", `audience "account"`},
		"--oidc-client-id other": {"Client is disabled", ""},
	} {
		profiles, out := c.logIn(t, member("bob"), flags)
		if listed := runWithProfiles(profiles, "topic list"); !strings.Contains(out, want[0]) || !strings.Contains(listed, want[1]) {
			t.Errorf("login %s: want %q in:\n%s\n%s", flags, want, out, listed)
		}
	}
}

// runningCommand is a command that ends only with its login.
type runningCommand struct {
	words  string
	output *lastText
	exited chan error
}

func startCommand(t *testing.T, profiles, words string) *runningCommand {
	r := &runningCommand{words: words, output: &lastText{}, exited: make(chan error, 1)}
	cmd := exec.CommandContext(t.Context(), program, append(strings.Fields(words), "--config-file", profiles)...)
	cmd.Stdout = r.output
	cmd.Stderr = r.output
	cmd.SysProcAttr = dieWithParent()
	noError(t, cmd.Start())
	go func() { r.exited <- cmd.Wait() }()
	return r
}

func (r *runningCommand) expectFailure(t *testing.T, want string) {
	t.Helper()
	eventually(t, r.words+" exits", func() bool { return len(r.exited) > 0 })
	if err := <-r.exited; err == nil || !strings.Contains(r.output.String(), want) {
		t.Errorf("%s: %v, want %q in:\n%s", r.words, err, want, r.output)
	}
}

// awaitConsumed produces a text until the commands have printed it, because a new share group starts at the end.
func (c *ssoCluster) awaitConsumed(t *testing.T, text string, commands ...*runningCommand) {
	t.Helper()
	client := openClient(t, c.cluster)
	for _, r := range commands {
		eventually(t, r.words+" prints "+text, func() bool {
			if len(r.exited) > 0 {
				t.Fatalf("%s has exited:\n%s", r.words, r.output)
			}
			noError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "invoices", Value: []byte(text)}).FirstErr())
			return strings.Contains(r.output.String(), text)
		})
	}
}

func (c *ssoCluster) testRunningCommands(t *testing.T) {
	claims := member("alice")
	claims["lifetime"] = 5
	profiles, _ := c.logIn(t, claims, "--audience streambus")
	commands := []*runningCommand{
		startCommand(t, profiles, "consume invoices"), startCommand(t, profiles, "consume invoices --group readers"), startCommand(t, profiles, "consume invoices --group workers --share"),
	}
	c.awaitConsumed(t, "before", commands...)

	c.provider.locked(func() { c.provider.refreshStatus = http.StatusServiceUnavailable })
	eventually(t, "a new command reports the outage", func() bool {
		return strings.Contains(runWithProfiles(profiles, "topic list"), "identity provider is unavailable")
	})
	var failed int
	c.provider.locked(func() { failed = c.provider.failedRefreshes })
	eventually(t, "the running commands retry without a token", func() (retried bool) {
		c.provider.locked(func() { retried = c.provider.failedRefreshes >= failed+10 })
		return retried
	})
	c.provider.locked(func() { c.provider.refreshStatus = 0 })
	c.awaitConsumed(t, "resumed", commands...)

	c.provider.locked(func() { c.provider.refreshStatus = http.StatusBadRequest })
	for _, r := range commands {
		r.expectFailure(t, "the login has expired")
	}
}

func (c *ssoCluster) testWithdrawnKey(t *testing.T) {
	profiles, _ := c.logIn(t, member("alice"), "--audience streambus")
	consumer := startCommand(t, profiles, "consume invoices")
	c.awaitConsumed(t, "signed", consumer)
	token := c.provider.accessToken(member("alice"))
	c.provider.replaceKey()
	if out := runWithProfiles(profiles, "cluster refresh-keys"); !strings.Contains(out, "CLUSTER_AUTHORIZATION_FAILED") {
		t.Errorf("a refresh without ALTER: %s", out)
	}
	expectEverywhere(t, "a token of a key that is still cached", c.listByToken(t, token), "contracts invoices salaries", "")
	if out := mustAt(t, c.cluster, "cluster refresh-keys"); strings.Count(out, "refreshed") != 2*clusterNodes {
		t.Errorf("want both key sets of each node:\n%s", out)
	}
	expectEverywhere(t, "a token of the withdrawn key", c.listByToken(t, token), "", "invalid")
	consumer.expectFailure(t, "rejected the token")
	expectEverywhere(t, "a token of the next key", c.listByToken(t, c.provider.accessToken(member("alice"))), "contracts invoices salaries", "")

	c.node(3).kill9()
	refusedAt(t, c.node(1), "cluster refresh-keys", "failed at nodes [3]")
}

func (c *ssoCluster) testDifferingNodes(t *testing.T) {
	reported := func() bool {
		report, _ := commandAt(c.node(1), "cluster health -o json") // a finding makes the command fail
		return strings.Contains(report, "identity_rules_differ")
	}
	if reported() {
		t.Error("nodes with the same properties are reported")
	}
	c.node(3).properties = writeProperties(t, append(c.properties(2), "sasl.oauthbearer.sub.claim.name=email"))
	c.node(3).start()
	eventually(t, "health reports the node with another claim", reported)
}
