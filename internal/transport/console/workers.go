package console

import "github.com/skeinmq/skein/internal/core/topology"

// jobsPerWorker is how many of its jobs a worker's row links to.
const jobsPerWorker = 3

type workerRow struct {
	topology.Worker
	Jobs []jobRow // the oldest that it is running
}

func showWorkers(r *request) (any, error) {
	workers, err := r.Broker.Jobs.Workers(r.ctx, r.Caller, r.Queue.Name)
	if err != nil {
		return nil, err
	}
	running, err := oldestJobs(r, topology.StateLeased, maxScannedJobs)
	if isDenied(err) { // the workers are listed without links to their jobs
		err = nil
	}
	rows := make([]workerRow, len(workers))
	byName := map[string]*workerRow{}
	for i, w := range workers {
		rows[i].Worker = w
		byName[w.Name] = &rows[i]
	}
	for _, job := range running {
		if row := byName[job.Worker]; row != nil && len(row.Jobs) < jobsPerWorker {
			row.Jobs = append(row.Jobs, job)
		}
	}
	return searched(r, rows, func(w workerRow) []string { return []string{w.Name} }), err
}
