package monitor

// Messages of notifiers that have no templates of their own.
const (
	httpOpen = `{"cluster":{{jsonencoder .Cluster}},"group":{{jsonencoder .Group}},"incident":{{jsonencoder .ID}},` +
		`"status":{{jsonencoder .Result.Status.String}},"cause":{{jsonencoder .Result.Cause}},"lag":{{.Result.TotalLag}},"seconds":{{.Result.Seconds}},` +
		`"partitions":{{jsonencoder .Result.Partitions}}}`
	httpOver = `{"cluster":{{jsonencoder .Cluster}},"group":{{jsonencoder .Group}},"incident":{{jsonencoder .ID}},"status":"OK"}`

	mailOpen = `Subject: [{{.Result.Status}}] group {{.Group}} on {{.Cluster}}

{{.Result.Cause}}

Total lag: {{.Result.TotalLag}}
{{range .Result.Partitions}}
{{.Status}}  {{.Topic}}/{{.Partition}}  {{.CurrentLag}} records  {{.Cause}}{{end}}
`
	mailOver = `Subject: [OK] group {{.Group}} on {{.Cluster}}

The group has recovered.
`
)
