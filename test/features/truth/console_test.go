//go:build integration

package truth

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// page is the HTML of a console page.
type page string

var (
	tag   = regexp.MustCompile(`<[^>]*>`)
	small = regexp.MustCompile(`(?s)<small.*?</small>`)
	// pageAdmission matches the alerts by which a page says that it is incomplete.
	pageAdmission = regexp.MustCompile(`id="(error|warnings|unchecked)"|count is incomplete|could not be read|class="alert warn">[^<]*(not respond|could not|cannot|missing|unavailable)`)
	unknownMark   = regexp.MustCompile(`(?i)unknown|incomplete|no data|≥|^–$`)
)

// visible returns the main text of some HTML, or unknown if that is what it says.
func visible(html string) string {
	text := strings.Join(strings.Fields(tag.ReplaceAllString(small.ReplaceAllString(html, ""), " ")), " ")
	if unknownMark.MatchString(text) {
		return unknown
	}
	return text
}

// stat returns the figure under a heading.
func (p page) stat(heading string) string {
	_, rest, _ := strings.Cut(string(p), "<dt>"+heading+"</dt>")
	figure, _, _ := strings.Cut(rest, "</dd>")
	return visible(figure)
}

// table adds a fact for the given columns of each row of the page's last table. A row is named by
// its link. A badge can mark the whole row as unknown.
func (p page) table(f facts, columns map[string]int) {
	html := string(p)
	html, _, _ = strings.Cut(html[max(0, strings.LastIndex(html, "<table")):], "</table>")
	for row := range strings.SplitSeq(html, "<tr") {
		cells := strings.Split(row, "<td")[1:]
		if len(cells) == 0 {
			continue
		}
		link, badges, _ := strings.Cut("<td"+cells[0], "</a>")
		isMarked := visible(badges) == unknown || strings.Contains(row, ">Incomplete<")
		for name, column := range columns {
			f.set(unless(isMarked, visible("<td"+cells[column])), visible(link), name)
		}
	}
}

// mentions adds a fact for each name that the page shows.
func (p page) mentions(f facts, names ...string) {
	_, main, _ := strings.Cut(string(p), "<main")
	text := " " + strings.Join(strings.Fields(tag.ReplaceAllString(main, " ")), " ") + " "
	for _, name := range names {
		if strings.Contains(text, " "+name+" ") {
			f[name] = "present"
		}
	}
}

func pageProbe(path string, want facts, extract func(page, facts)) probe {
	read := func(c *nodetest.Cluster, b *nodetest.Broker) reading {
		body, r := fetch(c, b.URL+path)
		if body == "" {
			return r
		}
		if alert := pageAdmission.FindString(body); alert != "" {
			r.admission = alert
		}
		extract(page(body), r.facts)
		return r
	}
	route, _, _ := strings.Cut(path, "?")
	return probe{route: route, name: "GET " + path, read: read, want: want, isDerived: true}
}

func tableProbe(path string, want facts, columns map[string]int) probe {
	return pageProbe(path, want, func(p page, f facts) { p.table(f, columns) })
}

func statProbe(path string, want facts) probe {
	return pageProbe(path, want, func(p page, f facts) {
		for heading := range want {
			if figure := p.stat(heading); figure != "" {
				f[heading] = figure
			}
		}
	})
}

func mentionProbe(path string, names ...string) probe {
	return pageProbe(path, present(names...), func(p page, f facts) { p.mentions(f, names...) })
}

func (g group) label() string {
	if g.lag() == 0 {
		return "Healthy"
	}
	return "Stopped"
}

func consoleProbes(w world) []probe {
	all, ofAudit := facts{}, facts{}
	for _, g := range groups {
		lists := []facts{all}
		if g.topic == "audit" {
			lists = append(lists, ofAudit)
		}
		for _, f := range lists {
			f.set(g.label(), g.name, "status")
			f.set(g.lag(), g.name, "lag")
		}
	}
	groupColumns := map[string]int{"status": 1, "lag": 2}

	records := facts{"dlq.work records": "1"}
	for topic, list := range ends {
		sum := 0
		for _, end := range list {
			sum += end
		}
		records.set(sum, topic, "records")
	}
	partitions, offsets := facts{}, facts{}
	for p, end := range ends["orders"] {
		partitions.set(end, "Partition", p, "end")
		offsets.set(end, "orders /", p, "end")
		offsets.set(billing.committed(p), "orders /", p, "committed")
	}
	backlog := fmt.Sprint(work.lag())

	return []probe{
		mentionProbe("/ui", "billing", "archiver", "reports", "exporter", "work"), // these need attention
		tableProbe("/ui/groups", all, groupColumns),
		statProbe("/ui/group?group=exporter", facts{"Status": "Stopped", "Lag": fmt.Sprint(exporter.lag())}),
		tableProbe("/ui/group?group=billing", offsets, map[string]int{"committed": 4, "end": 5}),
		mentionProbe("/ui/group/members?group=archiver", "No members"),
		tableProbe("/ui/topics", records, map[string]int{"records": 3}),
		tableProbe("/ui/topic/partitions?topic=orders", partitions, map[string]int{"end": 4}),
		tableProbe("/ui/topic/readers?topic=audit", ofAudit, groupColumns),
		tableProbe("/ui/queues", facts{"work status": "Stopped", "work backlog": backlog}, map[string]int{"status": 1, "backlog": 2}),
		statProbe("/ui/queue?queue=work", facts{"Status": "Stopped", "Backlog": backlog, "Dead letters": "1"}),
		mentionProbe("/ui/queue/jobs?queue=work&state=dead", w.deadJob),
		mentionProbe("/ui/queue/job?queue=work&id="+w.deadJob, "Dead"),
		mentionProbe("/ui/queue/failures?queue=work", "broken"),
		mentionProbe("/ui/queue/dead-letters?queue=work", w.deadJob),
		mentionProbe("/ui/queue/workers?queue=work", "No workers"),
		mentionProbe("/ui/queues/schedules", "nightly"),
		mentionProbe("/ui/transactions", "tx"),
	}
}
