package config

import (
	"regexp"
	"slices"
	"strings"
)

// notProperties are the variables of Kafka's start scripts and of Apache's image that are not broker properties.
var notProperties = map[string]bool{
	"KAFKA_VERSION": true, "KAFKA_HOME": true, "KAFKA_HEAP_OPTS": true, "KAFKA_OPTS": true, "KAFKA_JMX_OPTS": true,
	"KAFKA_JMX_PORT": true, "KAFKA_JMX_HOSTNAME": true, "KAFKA_GC_LOG_OPTS": true, "KAFKA_DEBUG": true,
	"KAFKA_JVM_PERFORMANCE_OPTS": true, "KAFKA_LOG4J_OPTS": true, "KAFKA_LOG4J_ROOT_LOGLEVEL": true,
	"KAFKA_LOG4J_LOGGERS": true, "KAFKA_TOOLS_LOG4J_LOGLEVEL": true, "KAFKA_LOG4J_CMD_OPTS": true,
	"KAFKA_CLIENT_LOG4J_OPTS": true, "KAFKA_MODE": true,
}

// jaasFile finds the file with the users of PLAIN among the options of a Java process.
var jaasFile = regexp.MustCompile(`-Djava\.security\.auth\.login\.config=("[^"]*"|'[^']*'|\S+)`)

// krb5File finds krb5.conf there.
var krb5File = regexp.MustCompile(`-Djava\.security\.krb5\.conf=("[^"]*"|'[^']*'|\S+)`)

// revocationOption turns on Java's checks of CRLs and OCSP.
var revocationOption = regexp.MustCompile(`-D` + regexp.QuoteMeta(checkRevocation) + `=["']?(?i:true)`)

// bitnamiClientAuth matches Bitnami's names for ssl.client.auth, of all listeners or of one.
var bitnamiClientAuth = regexp.MustCompile(`^KAFKA_TLS_(?:(.+)_)?CLIENT_AUTH$`)

// Variable is a property that an environment variable sets.
type Variable struct {
	Name  string // of the environment variable, for messages
	Key   string
	Value string
}

// Variables reads variables as Apache's image does: KAFKA_NODE_ID is node.id; "__" stands for "_", "___" for "-".
// CLUSTER_ID is the id that the image formats its directory with. Of two results with one key, the later takes precedence.
func Variables(environ []string) []Variable {
	var variables []Variable
	for _, kv := range environ {
		name, text, ok := strings.Cut(kv, "=")
		if name == "CLUSTER_ID" && strings.TrimSpace(text) != "" {
			variables = append(variables, Variable{Name: name, Key: "cluster.id", Value: strings.TrimSpace(text)})
		}
		if file := jaasFile.FindStringSubmatch(text); name == "KAFKA_OPTS" && file != nil {
			variables = append(variables, Variable{Name: name, Key: "sasl.jaas.file", Value: strings.Trim(file[1], `"'`)})
		}
		if file := krb5File.FindStringSubmatch(text); name == "KAFKA_OPTS" && file != nil {
			variables = append(variables, Variable{Name: name, Key: "sasl.kerberos.config.file", Value: strings.Trim(file[1], `"'`)})
		}
		if name == "KAFKA_OPTS" && revocationOption.MatchString(text) {
			variables = append(variables, Variable{Name: name, Key: checkRevocation, Value: "true"})
		}
		if match := bitnamiClientAuth.FindStringSubmatch(name); match != nil && text != "" {
			key := "ssl.client.auth"
			if match[1] != "" {
				key = "listener.name." + strings.ToLower(match[1]) + "." + key
			}
			// It goes first, so that a variable with the property's own name overrides it.
			variables = slices.Insert(variables, 0, Variable{Name: name, Key: key, Value: text})
			continue
		}
		if !ok || !strings.HasPrefix(name, "KAFKA_") || notProperties[name] {
			continue
		}
		if strings.HasPrefix(name, "KAFKA_JVM") || strings.HasPrefix(name, "KAFKA_LOG4J") {
			continue
		}
		if key := variableKey(strings.TrimPrefix(name, "KAFKA_")); key != "" {
			variables = append(variables, Variable{Name: name, Key: key, Value: text})
		}
	}
	return variables
}

// variableKey turns the rest of a variable's name into a property's.
func variableKey(name string) string {
	var key strings.Builder
	for i := 0; i < len(name); {
		run := len(name[i:]) - len(strings.TrimLeft(name[i:], "_"))
		if run == 0 {
			key.WriteString(strings.ToLower(name[i : i+1]))
			i++
			continue
		}
		i += run
		for ; run >= 3; run -= 3 {
			key.WriteByte('-')
		}
		key.WriteString([]string{"", ".", "_"}[run])
	}
	return key.String()
}
