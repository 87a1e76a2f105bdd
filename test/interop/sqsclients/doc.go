// Package sqsclients runs AWS SDKs, job frameworks and third-party test suites against the SQS
// protocol. The build tag cluster selects boto3 and Celery, and the tag ecosystem the rest.
//
// Every test runs in a network namespace that has only loopback, so that no SDK can reach Amazon or
// a metadata address. That needs unshare, ip, and root or unprivileged user namespaces. Pinned client
// packages are installed under os.UserCacheDir before the test enters the namespace.
package sqsclients
