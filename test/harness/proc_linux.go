package harness

import "syscall"

// dieWithParent keeps a broker from outliving a test that crashes.
var dieWithParent = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
