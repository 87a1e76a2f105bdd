package console

import (
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
)

type linksView struct {
	Links  []report.Link
	Topics list[mirrorRow]
}

type mirrorRow struct {
	report.Topic
	Link     string
	Health   badge
	Offsets  int64 // of lag
	LagKnown bool
}

func showLinks(r *request) (any, error) {
	links, err := r.Links.Links(r.ctx, r.Caller)
	if err != nil {
		return nil, err
	}
	var rows []mirrorRow
	for _, l := range links {
		for _, t := range l.Topics {
			row := mirrorRow{Topic: t, Link: l.Name, Health: mirrorHealth(t)}
			row.Offsets, row.LagKnown = t.Lag()
			rows = append(rows, row)
		}
	}
	return linksView{links, paginate(r, rows)}, nil
}

func mirrorHealth(t report.Topic) badge {
	switch p := t.Problem(); {
	case t.State == topology.ImportDone:
		return badge{"Promoted", "ok"}
	case p != nil && p.Failed:
		return badge{"Failed", "bad"}
	case t.State != topology.ImportFollowing:
		return badge{"Promoting", "warn"}
	case p != nil:
		return badge{"Retrying", "warn"}
	}
	return badge{"Following", "ok"}
}
