package consuming

import (
	"context"
	"encoding/json"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// callEnds is the call between brokers about where logs begin and end, for display: []uuid.UUID of topics → []logEnds of
// those that have something that is led there.
const callEnds = "consumers/ends"

// logEnds tells where the logs of a topic begin and end that a broker leads and that have records, or had.
type logEnds struct {
	Topic uuid.UUID `json:"topic"`
	Logs  []logEnd  `json:"logs"`
}

type logEnd struct {
	Partition topology.Partition `json:"partition"`
	Start     topology.Offset    `json:"start"`
	End       topology.Offset    `json:"end"` // high watermark
}

// ends is where logs begin and end, by those who lead them. What nobody has told is as this broker knows it, which is
// behind where it copies the log, and nothing where it does not.
type ends struct {
	logs Logs
	told map[topology.LogID]logEnd
}

// endsOf asks who leads the logs of topics where they begin and end.
func (s *Service) endsOf(ctx context.Context, topics []topology.Topic) ends {
	e := ends{logs: s.cfg.Logs, told: map[topology.LogID]logEnd{}}
	known := make(map[uuid.UUID]topology.Topic, len(topics))
	ids := make([]uuid.UUID, 0, len(topics))
	for _, t := range topics {
		if _, twice := known[t.ID]; !twice && !s.leadsAll(t) {
			known[t.ID] = t
			ids = append(ids, t.ID)
		}
	}
	if len(ids) == 0 {
		return e
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TellTimeout)
	defer cancel()
	s.each(ctx, s.call(callEnds), ids, func(peer topology.Ordinal, answer []byte, err error) {
		var list []logEnds
		if err == nil {
			err = json.Unmarshal(answer, &list)
		}
		if err != nil {
			s.log.Debug().Err(err).Int("peer", int(peer)).Msg("ends of logs are shown as far as they are known here: their leader does not tell them")
		}
		for _, of := range list {
			t, ok := known[of.Topic]
			for _, l := range of.Logs {
				// Two brokers may take themselves for the leader for a moment.
				if log := t.Log(l.Partition); ok && l.Partition >= 0 && int(l.Partition) < t.Partitions && l.Start >= 0 && l.End >= l.Start && l.End >= e.told[log].End {
					e.told[log] = l
				}
			}
		}
	})
	return e
}

// Ends tells where the logs of t begin and end that others lead (Start and HighWatermark), by those who answer until ctx
// ends.
func (s *Service) Ends(ctx context.Context, t topology.Topic) map[topology.Partition]data.LogInfo {
	known := map[topology.Partition]data.LogInfo{}
	for log, l := range s.endsOf(ctx, []topology.Topic{t}).told {
		known[log.Partition] = data.LogInfo{Start: l.Start, End: l.End, HighWatermark: l.End}
	}
	return known
}

// leadsAll tells whether nobody has to be asked about a topic.
func (s *Service) leadsAll(t topology.Topic) bool {
	for p := range topology.Partition(t.Partitions) {
		if !s.leads(t, p) {
			return false
		}
	}
	return true
}

// info is where a log begins and ends: Start and HighWatermark count.
func (e ends) info(log topology.LogID) data.LogInfo {
	info := e.logs.Info(log)
	if l, ok := e.told[log]; ok && l.End >= info.HighWatermark {
		info.Start, info.HighWatermark = l.Start, l.End
	}
	return info
}

func (s *Service) handleEnds(_ context.Context, _ topology.Ordinal, ids []uuid.UUID) ([]byte, error) {
	list := []logEnds{}
	for _, id := range ids {
		t, ok := s.cfg.Topics.ByID(id)
		if !ok {
			continue
		}
		of := logEnds{Topic: id}
		for p := range topology.Partition(t.Partitions) {
			if !s.leads(t, p) {
				continue
			}
			if info := s.cfg.Logs.Info(t.Log(p)); info.HighWatermark > 0 {
				of.Logs = append(of.Logs, logEnd{Partition: p, Start: info.Start, End: info.HighWatermark})
			}
		}
		if len(of.Logs) > 0 {
			list = append(list, of)
		}
	}
	return json.Marshal(list)
}
