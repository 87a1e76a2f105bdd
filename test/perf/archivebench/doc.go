// Package archivebench measures archiving, backups and tiering with broker processes and SeaweedFS. It
// has only benchmarks, which need the build tag cluster and -benchtime 1x.
package archivebench
