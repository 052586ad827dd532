package operations

import (
	"maps"
	"strings"
	"testing"
	"unicode/utf16"
)

// utf16Text encodes s as editors and shells of Windows do.
const byteOrderMark = "\ufeff"

func utf16Text(s string, bigEndian, mark bool) string {
	if mark {
		s = byteOrderMark + s
	}
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune(s)) {
		high, low := byte(unit>>8), byte(unit)
		if bigEndian {
			high, low = low, high
		}
		b.WriteByte(low)
		b.WriteByte(high)
	}
	return b.String()
}

func TestAnOffsetsFileOfAnyProgramGivesTheSamePlan(t *testing.T) {
	plain := "orders,0,3\nörders-2,12,1500\n"
	want := map[topicPartition]int64{{"orders", 0}: 3, {"örders-2", 12}: 1500}
	separated := func(separator string) string { return strings.ReplaceAll(plain, ",", separator) }
	withGroup := strings.ReplaceAll(strings.ReplaceAll(plain, "ö", "g,ö"), "orders", "g,orders")
	for name, text := range map[string]string{
		"plain":                          plain,
		"no end of the last line":        strings.TrimSpace(plain),
		"byte order mark":                byteOrderMark + plain,
		"Windows lines":                  strings.ReplaceAll(plain, "\n", "\r\n"),
		"empty lines":                    "\n" + strings.ReplaceAll(plain, "\n", "\n \n\r\n"),
		"semicolons":                     separated(";"),
		"tabs":                           separated("\t"),
		"blanks":                         separated("  "),
		"blanks around":                  " " + strings.ReplaceAll(separated(" , "), "\n", " \n"),
		"quotes":                         `"orders","0","3"` + "\n" + `"örders-2","12","1500"`,
		"quotes and blanks":              `"orders" , "0" , 3` + "\n" + ` "örders-2", 12 ,"1500" `,
		"header":                         "topic,partition,offset\n" + plain,
		"header in capitals":             "TOPIC;PARTITION;OFFSET\r\n" + separated(";"),
		"header with another order":      "Offset,Note,Topic,Partition\n3,x,orders,0\n1500,,örders-2,12\n",
		"header again":                   "topic,partition,offset\norders,0,3\n" + byteOrderMark + "topic,partition,offset\nörders-2,12,1500",
		"the table that a reset prints":  "GROUP  TOPIC     PARTITION  BEFORE  NEW-OFFSET\ng      orders    0          -       3\ng      örders-2  12         7       1500\n",
		"Excel's note of the separator":  "sep=;\r\n" + separated(";"),
		"empty columns of a spreadsheet": strings.ReplaceAll(separated(";"), "\n", ";;\n"),
		"with the group":                 withGroup,
		"with the group and a header":    "group,topic,partition,offset\n" + withGroup,
		"with other groups":              withGroup + "h,orders,0,9\n",
		"UTF-16, little endian":          utf16Text(plain, false, true),
		"UTF-16, big endian":             utf16Text(plain, true, true),
		"UTF-16 of Windows with header":  utf16Text("Topic\tPartition\tOffset\r\n"+strings.ReplaceAll(separated("\t"), "\n", "\r\n"), false, true),
	} {
		plan, err := readResetFile(strings.NewReader(text), "g")
		if err != nil || !maps.Equal(plan["g"], want) {
			t.Errorf("%s: got %v, %v, want %v", name, plan["g"], err, want)
		}
	}
}

func TestGroupsOfAnOffsetsFileKeepTheirNames(t *testing.T) {
	for line, want := range map[string]string{
		`" a, ""b"" ",t,0,1`:              ` a, "b" `,
		`a;b,t,0,1`:                       "a;b",
		`a,b;t;0;1`:                       "a,b",
		`"a longer name, for once";t;0;1`: "a longer name, for once",
		"a b\tt\t0\t1":                    "a b",
	} {
		plan, err := readResetFile(strings.NewReader(line), "")
		if err != nil || plan[want][topicPartition{"t", 0}] != 1 {
			t.Errorf("%s: got %v, %v, want the group %q", line, plan, err, want)
		}
	}
}

func TestAWrongLineOfAnOffsetsFileIsNamed(t *testing.T) {
	for text, want := range map[string]string{
		"orders,0,3\n\norders,x,3\n":                `line 3, "orders,x,3": "x" is not a partition`,
		"orders,-1,3":                               `line 1, "orders,-1,3": "-1" is not a partition`,
		"orders;0;3\r\norders;1;1,5E+09\r\n":        `line 2, "orders;1;1,5E+09": "1,5E+09" is not an offset`,
		"orders,0,3\norders,1":                      `line 2, "orders,1": is neither`,
		"orders,0,3\na,b,c,d,e":                     `line 2, "a,b,c,d,e": is neither`,
		"orders,0,3\norders 1 4":                    `line 2, "orders 1 4": is neither`,
		"topic,partition,offset\norders,0":          `line 2, "orders,0": has 2 fields, but the header has 3`,
		"orders,0,3\n\"orders,1,3":                  `line 2, "\"orders,1,3": unterminated quote`,
		"orders,0,3\n\"orders\"x,1,3":               `line 2, "\"orders\"x,1,3": unexpected text after a closing quote`,
		",0,3":                                      `line 1, ",0,3": has an empty topic`,
		",orders,0,3":                               `line 1, ",orders,0,3": has an empty group`,
		"orders,0,3\nbestellung\xe9n,0,3":           `line 2, "bestellung\xe9n,0,3": is not UTF-8`,
		"orders,0,3\n" + strings.Repeat("x", 200):   `line 2, "` + strings.Repeat("x", 100) + `"...: is neither`,
		"orders,0,3\n" + strings.Repeat("x", 2<<20): "line 2 is longer than",
		utf16Text("orders,0,3", false, false):       "without a byte order mark",
		utf16Text("orders,0,3", true, false):        "without a byte order mark",
		"\xff\xfea":                                 "not valid UTF-16",
		"\xff\xfea\x00\x00\xd8b\x00":                "not valid UTF-16",
	} {
		if plan, err := readResetFile(strings.NewReader(text), "g"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: got %v, %v, want %s", text, plan, err, want)
		}
	}
	if _, err := readResetFile(strings.NewReader("a,0,1"), ""); err == nil || !strings.Contains(err.Error(), "GROUP,TOPIC,PARTITION,OFFSET") {
		t.Errorf("a line without a group, where several are reset: %v", err)
	}
}

func TestExportEscapesControlCharactersReversibly(t *testing.T) {
	t.Parallel()
	for _, group := range []string{"a\x1b[2J", "two\nlines", "\xff\u009b", "\"a\",'b'\t", `$'a\x1b'`, `back\nslash`, "grüße"} {
		text := exported(t, &OffsetReset{Offsets: []ResetOffset{{Group: group, Topic: "t", Offset: 7}}})
		if line := strings.TrimSuffix(text, "\n"); EscapeControl(line) != line {
			t.Errorf("%q is exported as %q", group, line)
		}
		if plan, err := readResetFile(strings.NewReader(text), ""); plan[group][topicPartition{"t", 0}] != 7 {
			t.Errorf("%q is read back as %v, %v", group, plan, err)
		}
	}
}

func TestExportHasNoFormulas(t *testing.T) {
	t.Parallel()
	for _, group := range []string{`=HYPERLINK("x")`, "+1", "-1", "@SUM(A1)", " =1", "a;=1+1;"} {
		text := exported(t, &OffsetReset{Offsets: []ResetOffset{{Group: group, Topic: "-a1", Offset: 7}}})
		for _, cell := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ';' }) {
			if strings.IndexAny(strings.TrimLeft(cell, `" `), "=+-@") == 0 {
				t.Errorf("%q is exported with the formula %q", group, cell)
			}
		}
		if plan, err := readResetFile(strings.NewReader(text), ""); plan[group][topicPartition{"-a1", 0}] != 7 {
			t.Errorf("%q is read back as %v, %v", group, plan, err)
		}
	}
}

func exported(t *testing.T, r *OffsetReset) string {
	t.Helper()
	var text strings.Builder
	if err := WriteResetCSV(&text, r); err != nil {
		t.Fatal(err)
	}
	return text.String()
}
