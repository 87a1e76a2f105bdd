package api_test

func (s *session) schedules() {
	const op, path = " /v1/schedules/{name}", "/v1/schedules/nightly"
	const nightly = `{"topic":"reports","value":{"kind":"sales"},"key":"eu","headers":{"a":"b"},"cron":"0 3 29 2 *","timeZone":"Europe/Berlin"}`
	h := []string{"Content-Type", asJSON}
	for _, e := range []exchange{
		{"PUT" + op, path, h, nightly, 201, `"headers":[["a","b"]]`},
		{"PATCH" + op, path, h, `{"paused":true}`, 200, `"paused":true`},
		{"PUT" + op, path, h, nightly, 200, `"paused":true`},
		{"PATCH" + op, path, h, `{"paused":false}`, 200, `-02-29T02:00:00Z"`},
		{"PUT" + op, path, h, `{"topic":"reports","value":1,"cron":"0 0 30 2 *"}`, 400, "never fires"},
		{"GET" + op, path, nil, "", 200, `"value":{"kind":"sales"}`},
		{"GET /v1/schedules", "/v1/schedules?topic=reports&limit=5", nil, "", 200, `"name":"nightly"`},
		{"POST" + op + "/run", path + "/run", nil, "", 202, ""},
		{"GET" + op, path + "?outcomes=true", nil, "", 200, `"outcomes":{"queues":[]`},
		{"DELETE" + op, path, nil, "", 204, ""},
		{"GET" + op, path, nil, "", 404, "nightly"},
		{"GET /v1/schedules", "", nil, "", 200, `{"schedules":[]}`},
	} {
		s.do(e)
	}
}
