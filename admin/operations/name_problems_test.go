package operations

import (
	"cmp"
	"strings"
	"testing"
)

// expectProblem requires one problem that contains want, or none if want is empty.
func expectProblem(t *testing.T, of any, problems NameProblems, want string) {
	t.Helper()
	if len(problems) != min(len(want), 1) || !strings.Contains(strings.Join(problems, ""), want) {
		t.Errorf("%+v: got %q, want %q", of, problems, want)
	}
}

func TestACLProblems(t *testing.T) {
	for given, want := range map[ACL]string{
		{ResourceName: "*"}:                                     "",
		{ResourceName: ".", PatternType: "PREFIXED"}:            "",
		{ResourceType: "GROUP", ResourceName: "a, b*c"}:         "",
		{ResourceType: "USER", ResourceName: "User:bob"}:        "",
		{ResourceName: "ord*"}:                                  `use the name "ord" with the pattern type prefixed`,
		{ResourceName: "ord*", PatternType: "PREFIXED"}:         `use the name "ord"`,
		{ResourceName: "*", PatternType: "PREFIXED"}:            "pattern type literal",
		{ResourceName: "orders,clicks"}:                         "an ACL for each topic",
		{ResourceName: "."}:                                     "No topic can match",
		{ResourceName: "*-dlq"}:                                 "No topic can match",
		{ResourceName: strings.Repeat("x", 250)}:                "No topic can match",
		{ResourceType: "GROUP", ResourceName: "billing-*"}:      "not a wildcard",
		{ResourceType: "GROUP", ResourceName: "*-dev"}:          "an ACL for each name",
		{ResourceType: "GROUP", ResourceName: "billing\u200b"}:  `differs from "billing"`,
		{ResourceType: "USER", ResourceName: "user:bob"}:        `write "User:bob"`,
		{Principal: "User:*"}:                                   "",
		{Principal: "Group:*"}:                                  "",
		{Principal: "Group:/Domain Users"}:                      "",
		{Principal: "Iceberg:orders"}:                           "",
		{Principal: "User:CN=*.example.com, O=Müller"}:          "",
		{Principal: "User:system:serviceaccount:shop:checkout"}: "",
		{Principal: "system:serviceaccount:shop:checkout"}:      `write "User:system:`,
		{Principal: "user:bob"}:                                 `write "User:bob"`,
		{Principal: "GROUP:ops"}:                                `write "Group:ops"`,
		{Principal: "User:User:bob"}:                            `write "User:bob"`,
		{Principal: "User:group:ops"}:                           `write "Group:ops"`,
		{Principal: "User:a,User:b"}:                            "not a list",
		{Principal: "User:CN=a,O=b; Group:ops"}:                 "not a list",
		{Principal: "User: bob"}:                                `differs from "bob"`,
		{Principal: "User:"}:                                    "has no name",
		{Principal: "User:svc-*"}:                               "not a wildcard",
		{Host: "10.0.0.1"}:                                      "",
		{Host: "010.0.0.0/8"}:                                   "",
		{Host: "0:0:0:0:0:0:0:1"}:                               "",
		{Host: "myhost"}:                                        "only IP addresses",
		{Host: "10.0.0.*"}:                                      "only IP addresses",
		{Host: "10.0.0.0/33"}:                                   "only IP addresses",
		{Host: "::ffff:10.0.0.1"}:                               "only IP addresses",
	} {
		a := ACL{
			ResourceType: cmp.Or(given.ResourceType, "TOPIC"), ResourceName: cmp.Or(given.ResourceName, "orders"), PatternType: cmp.Or(given.PatternType, "LITERAL"),
			Principal: cmp.Or(given.Principal, "User:bob"), Host: cmp.Or(given.Host, "*"),
		}
		expectProblem(t, a, a.Problems(), want)
	}
}

func TestQuotaEntityProblems(t *testing.T) {
	for e, want := range map[QuotaEntity]string{
		{User: "bob", ClientID: "User:app"}: "",
		{User: "user"}:                      "",
		{User: "arn:aws:iam::1:role/app"}:   "",
		{DefaultUser: true}:                 "",
		{User: "User:bob"}:                  `is not the user "bob"`,
		{User: "Group:ops"}:                 "only ACLs take the type Group",
		{User: "default"}:                   "",
		{User: "(default)"}:                 "not the default",
		{ClientID: "<default>"}:             "not the default",
		{User: "*"}:                         "the default quota",
		{ClientID: "etl-*"}:                 "not a wildcard",
		{ClientID: "etl\n"}:                 `differs from "etl"`,
	} {
		expectProblem(t, e, e.Problems(), want)
	}
}
