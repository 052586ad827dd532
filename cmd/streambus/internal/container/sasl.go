package container

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
)

const (
	mechanismsKey = "sasl.enabled.mechanisms"
	scramUsersKey = "cluster.scram.users"
)

// user is a login from Bitnami's variables. Bitnami's default user names apply, but its publicly known default password does not.
type user struct {
	name, password string
	source         string // the password's variable
}

// logins are the users of one listener.
type logins struct {
	clients       []user
	node          user   // with which nodes authenticate to each other, if it has a password
	nodeMechanism string // of that authentication
	source        string // the variables that supply users
}

func (t *translation) clientUsers() string {
	return cmp.Or(t.env["KAFKA_CLIENT_USERS"], t.env["KAFKA_BROKER_USER"])
}

func (t *translation) clientPasswords() string {
	return cmp.Or(t.env["KAFKA_CLIENT_PASSWORDS"], t.env["KAFKA_BROKER_PASSWORD"])
}

// split divides text at white space and at each of the separators.
func split(text, separators string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(separators, r) })
}

func (t *translation) parseClients() ([]user, error) {
	if t.clientUsers()+t.clientPasswords() == "" {
		return nil, nil
	}
	names := split(cmp.Or(t.clientUsers(), "user"), ",;")
	passwords := split(t.clientPasswords(), ",;")
	if len(names) != len(passwords) {
		return nil, fmt.Errorf("KAFKA_CLIENT_USERS has %d entries and KAFKA_CLIENT_PASSWORDS has %d: set one password per user", len(names), len(passwords))
	}
	users := make([]user, len(names))
	for i := range names {
		users[i] = user{names[i], passwords[i], "KAFKA_CLIENT_PASSWORDS"}
	}
	return users, nil
}

func (t *translation) nodeUser(prefix, defaultName string) user {
	return user{cmp.Or(t.env[prefix+"_USER"], defaultName), t.env[prefix+"_PASSWORD"], prefix + "_PASSWORD"}
}

// bitnamiSASL turns Bitnami's users into JAAS entries and initial SCRAM users.
func (t *translation) bitnamiSASL(listeners []config.Listener, interBroker string, controller config.Listener) error {
	clients, err := t.parseClients()
	if err != nil {
		return err
	}
	ofClients := logins{clients: clients, source: "KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS"}
	ofBrokers := ofClients
	ofBrokers.node = t.nodeUser("KAFKA_INTER_BROKER", "user")
	ofBrokers.nodeMechanism = t.get("sasl.mechanism.inter.broker.protocol")
	const defaultMechanisms = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
	scram := scramUsers{}
	if len(listeners) == 0 { // a dedicated controller bootstraps the users of the brokers' listeners
		if err := scram.add(split(cmp.Or(t.get(mechanismsKey), defaultMechanisms), ","), ofBrokers); err != nil {
			return err
		}
	}
	for _, l := range listeners {
		if !l.SASL() {
			continue
		}
		t.derive(mechanismsKey, defaultMechanisms, imageDefault)
		users := ofClients
		if l.Name == interBroker {
			users = ofBrokers
		}
		if err := t.addLogins(l, users, scram); err != nil {
			return err
		}
	}
	if controller.SASL() {
		node := t.nodeUser("KAFKA_CONTROLLER", "controller_user")
		users := logins{node: node, nodeMechanism: t.get("sasl.mechanism.controller.protocol"), source: node.source}
		t.derive(listenerPrefix(controller.Name)+mechanismsKey, users.nodeMechanism, "sasl.mechanism.controller.protocol")
		if err := t.addLogins(controller, users, scram); err != nil {
			return err
		}
	}
	if len(scram) > 0 {
		if _, ok := t.flags[scramUsersKey]; ok {
			return fmt.Errorf("--add-scram would override %s: use only one of them", ofClients.source)
		}
		t.set(scramUsersKey, t.get(scramUsersKey)+"\n"+scram.lines(), "KAFKA_CLIENT_USERS")
	}
	return nil
}

// addLogins configures each PLAIN and SCRAM mechanism of a listener that has no JAAS configuration of the user's.
func (t *translation) addLogins(l config.Listener, users logins, scram scramUsers) error {
	prefix := listenerPrefix(l.Name)
	mechanisms := split(cmp.Or(t.get(prefix+mechanismsKey), t.get(mechanismsKey)), ",")
	none := len(users.clients) == 0 && users.node.password == ""
	for _, mechanism := range mechanisms {
		key := prefix + strings.ToLower(mechanism) + ".sasl.jaas.config"
		_, isScram := security.ScramMechanismNamed(mechanism)
		switch {
		case !isScram && mechanism != security.PlainMechanism:
		case t.get(key) != "" || t.get("sasl.jaas.file") != "":
			if !none && !isScram {
				t.warn(users.source, "no effect on PLAIN users of listener "+l.Name+": it has a JAAS configuration")
			}
		case !none:
			t.set(key, users.jaas(isScram), users.source)
		case !isScram:
			return fmt.Errorf("listener %s has no PLAIN users, and Bitnami's default password is not used: set %s", l.Name, users.source)
		case t.get(scramUsersKey) == "":
			t.warn(users.source, "unset, so a new cluster has no "+mechanism+" users for listener "+l.Name)
		}
	}
	return scram.add(mechanisms, users)
}

func (l logins) jaas(isScram bool) string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`)
	words := []string{security.ScramLoginModule, "required"}
	option := func(name, value string) {
		words = append(words, `"`+escape.Replace(name)+`"="`+escape.Replace(value)+`"`)
	}
	accepted := slices.Clone(l.clients)
	if l.node.password != "" {
		option("username", l.node.name)
		option("password", l.node.password)
		accepted = append(accepted, l.node)
	}
	if !isScram {
		words[0] = security.PlainLoginModule
		for _, u := range accepted {
			option("user_"+u.name, u.password)
		}
	}
	return strings.Join(words, " ") + ";"
}

// scramUsers holds the passwords of the initial SCRAM users.
type scramUsers map[scramUser]string

type scramUser struct{ mechanism, name string }

func (s scramUsers) add(mechanisms []string, l logins) error {
	for _, mechanism := range mechanisms {
		if _, ok := security.ScramMechanismNamed(mechanism); !ok {
			continue
		}
		users := slices.Clone(l.clients)
		if l.node.password != "" && l.nodeMechanism == mechanism {
			users = append(users, l.node)
		}
		for _, u := range users {
			if strings.ContainsAny(u.name+u.password, ",\r\n") {
				return fmt.Errorf("%s: an initial SCRAM user's name and password must not contain commas or line breaks", u.source)
			}
			key := scramUser{mechanism, u.name}
			if other, ok := s[key]; ok && other != u.password {
				return fmt.Errorf("%s: SCRAM user %s has two different passwords: use another user name", u.source, u.name)
			}
			s[key] = u.password
		}
	}
	return nil
}

// lines returns the users in the format of cluster.scram.users.
func (s scramUsers) lines() string {
	var lines []string
	for u, password := range s {
		lines = append(lines, u.mechanism+`=[name="`+u.name+`",password="`+password+`"]`)
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}
