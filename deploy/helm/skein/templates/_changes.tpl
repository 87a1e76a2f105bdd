{{/*
An upgrade applies only the entries that it changes. Applying the others again would undo what an
operator has done since, such as revoking a password or extending a retention.

Two objects hold the state:

  - The ConfigMap NAME-apply belongs to a revision, so a rollback restores it. It has the file of all
    entries, and the file of those that the revision's Job is to apply.
  - The Secret NAME-applied is a hook that Helm creates only after the Job has succeeded. It has that
    revision's number and entries, and a digest of each password. A rollback leaves it alone.

An entry is applied if any of these holds:

  1. The cluster is new.
  2. It differs from the entry in the live ConfigMap.
  3. The Job of the live ConfigMap was to apply it, and has not succeeded.
  4. It is a user or token whose Secret has changed since the last success.
  5. It differs from the entry of the last success, as after a rollback, and can safely be restored.

Deleting a user deletes its ACLs and quota, and only the Job can see that. It therefore also gets the file of
all entries, from which it takes the ACLs and quota of each user that it has to create.

An upgrade that changes nothing keeps the revision numbers and the files in both, so that it renders the
same manifest.

The Secret survives an uninstall, so both carry a random id of the installation. A ConfigMap may have
only the file of all entries. Helm's history then tells whether and when that was applied.

The Job could not keep this state in the brokers instead: it runs their image, which may be older than
the chart.

skein.applyPlan returns YAML with:

  objects          a dict whose keys are the objects to apply
  entries          all wanted entries, in the format of skein.applyEntries
  installation     the id
  digests          of the passwords, by Secret, and of the tokens, by Secret and key
  retry            whether running brokers may not have TLS or the admin password yet
  revision         the number for the ConfigMap
  successRevision  the number for the Secret
  keptChanges      the live ConfigMap's file of changes, if the upgrade changes nothing
*/}}
{{- define "skein.applyPlan" -}}
{{- $name := include "skein.name" . -}}
{{- $live := dict -}}
{{- if include "skein.hasData" . -}}
  {{- $live = lookup "v1" "ConfigMap" .Release.Namespace (print $name "-apply") -}}
{{- end -}}
{{- $installation := dig "metadata" "annotations" "skein/installation" "" $live -}}
{{- $success := include "skein.lastSuccess" (list . $installation) | fromYaml -}}
{{- $wanted := include "skein.applyFile" (list .) | include "skein.applyEntries" | fromYaml -}}
{{- $applied := include "skein.appliedEntries" (list . $live $success $wanted) | fromYaml -}}

{{- $objects := dict -}}
{{- range $object, $entries := $wanted -}}
  {{- $lastApplied := dig "entries" $object $entries $success -}}
  {{- if ne $entries (get $applied $object) -}}
    {{- $_ := set $objects $object true -}}
  {{- else if ne $entries $lastApplied -}}
    {{- if not (include "skein.restoreRisk" (list $object $lastApplied $entries)) }}{{ $_ := set $objects $object true }}{{ end -}}
  {{- end -}}
{{- end -}}

{{- $digests := dict -}}
{{- range $user := .Values.apply.users -}}
  {{- $secret := include "skein.userSecret" (list $ $user) -}}
  {{- $password := include "skein.passwordState" (list $ $secret (not $user.passwordSecret) $success "password") | fromYaml -}}
  {{- $_ := set $digests $secret $password.digest -}}
  {{- if $password.changed }}{{ $_ := set $objects (print "users/" $user.name) true }}{{ end -}}
{{- end -}}
{{- range $token := .Values.apply.tokens -}}
  {{- $key := ternary "AWS_SECRET_ACCESS_KEY" "token" ($token.sqs | default false) -}}
  {{- $state := include "skein.passwordState" (list $ $token.secret false $success $key) | fromYaml -}}
  {{- $_ := set $digests (print $token.secret "/" $key) $state.digest -}}
  {{- if $state.changed }}{{ $_ := set $objects (print "tokens/" (include "skein.tokenFile" $token)) true }}{{ end -}}
{{- end -}}

{{- $retry := false -}}
{{- with $secret := (include "skein.secrets" . | fromYaml).admin -}}
  {{- $password := include "skein.passwordState" (list $ $secret (not ($.Values.security).adminSecret) $success "password") | fromYaml -}}
  {{- $_ := set $digests $secret $password.digest -}}
  {{- $set := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name -}}
  {{- $wasSecured := dig "metadata" "annotations" "skein/security" "" $set -}}
  {{- if $set }}{{ $retry = or $password.changed (not $wasSecured) }}{{ end -}}
{{- end -}}

{{- $plan := dict "objects" $objects "entries" $wanted "digests" $digests "retry" $retry -}}
{{- $_ := set $plan "installation" ($installation | default (randAlphaNum 16)) -}}
{{- $_ := set $plan "revision" .Release.Revision -}}
{{- $_ := set $plan "successRevision" .Release.Revision -}}
{{- $isUnchanged := and (not $objects) (deepEqual $wanted $applied) -}}
{{- if and $isUnchanged (include "skein.hasSucceeded" (list $live $success)) -}}
  {{- $_ := set $plan "revision" (get $live.metadata.annotations "skein/revision") -}}
  {{- $_ := set $plan "successRevision" $success.revision -}}
  {{- $_ := set $plan "keptChanges" (include "skein.liveChanges" $live) -}}
{{- end -}}
{{- toYaml $plan -}}
{{- end }}

{{/* "true" if the Job of the live ConfigMap has succeeded, given the ConfigMap and the last success. */}}
{{- define "skein.hasSucceeded" -}}
{{- $live := index . 0 }}{{ $success := index . 1 -}}
{{- $revision := dig "metadata" "annotations" "skein/revision" "" $live -}}
{{- if and $success.recorded (ge (int $success.revision) (int $revision)) }}true{{ end -}}
{{- end }}

{{/* The file of changes in a live ConfigMap. Helm 3 also leaves the files of earlier failed upgrades there. */}}
{{- define "skein.liveChanges" -}}
{{- get .metadata.annotations "skein/changes" | get .data | trimSuffix "\n" -}}
{{- end }}

{{/*
Some text if restoring an entry could revive a password or token, or delete records, which an upgrade
that only scales must not do. The arguments are the object, its entry as last applied, and the one to restore.
*/}}
{{- define "skein.restoreRisk" -}}
{{- $object := index . 0 -}}
{{- if or (hasPrefix "users/" $object) (hasPrefix "tokens/" $object) -}}
  credential
{{- else if hasPrefix "topics/" $object -}}
  {{- $from := (index . 1 | fromJson).config | default dict -}}
  {{- $unlimited := list "-1" "none" "unlimited" "infinite" "forever" -}}
  {{- range $key, $value := (index . 2 | fromJson).config -}}
    {{- $old := get $from $key | include "skein.text" | lower -}}
    {{- $new := include "skein.text" $value | lower -}}
    {{- $kind := regexMatch "(?i)bytes$" $key | ternary "bytes" "duration" -}}
    {{- $oldAmount := include "skein.amount" (list $kind $old) | float64 -}}
    {{- $newAmount := include "skein.amount" (list $kind $new) | float64 -}}
    {{- $grows := and $oldAmount (ge $newAmount $oldAmount) -}}
    {{- $keepsMore := or $grows (has $new $unlimited) (eq $new "true") -}}
    {{- $canDelete := regexMatch "(?i)retention|retain|cleanup|compaction" $key -}}
    {{- if and $canDelete (ne $old $new) (not $keepsMore) }}{{ $key }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* "true" in an upgrade, unless no broker is running and their volumes are gone. */}}
{{- define "skein.hasData" -}}
{{- if not .Release.IsInstall -}}
  {{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "skein.name" .) -}}
  {{- if dig "spec" "replicas" 0 $live -}}
    true
  {{- else if include "skein.volumes" . | int -}}
    true
  {{- end -}}
{{- end -}}
{{- end }}

{{/* The entries in the text of a file, as YAML from each object to a text that is independent of their order. */}}
{{- define "skein.applyEntries" -}}
{{- $objects := dict -}}
{{- range $section, $entries := fromYaml . -}}
  {{- range $entry := $entries -}}
    {{- $object := include "skein.applyObject" (list $section $entry) -}}
    {{- $_ := toJson $entry | append (get $objects $object | default list) | set $objects $object -}}
  {{- end -}}
{{- end -}}
{{- range $object, $texts := $objects -}}
  {{- $_ := sortAlpha $texts | join "," | set $objects $object -}}
{{- end -}}
{{- toYaml $objects -}}
{{- end }}

{{/*
The entries of the live ConfigMap that were applied, in the format of skein.applyEntries. The arguments
are the root, the ConfigMap, the last success and the wanted entries.
*/}}
{{- define "skein.appliedEntries" -}}
{{- $root := index . 0 }}{{ $live := index . 1 }}{{ $success := index . 2 }}{{ $wanted := index . 3 -}}
{{- $applied := dig "data" "skein.yaml" "{}" $live | include "skein.applyEntries" | fromYaml -}}
{{- if dig "metadata" "annotations" "skein/revision" "" $live -}}
  {{- if not (include "skein.hasSucceeded" (list $live $success)) -}}
    {{- range $object, $_ := include "skein.liveChanges" $live | include "skein.applyEntries" | fromYaml -}}
      {{- $_ := unset $applied $object -}}
    {{- end -}}
  {{- end -}}
{{- else -}}
  {{- /* Such a ConfigMap's whole file was applied, unless the upgrade that wrote it failed. */ -}}
  {{- $lastSucceeded := and $success.revision (eq (add1 $success.revision) (int64 $root.Release.Revision)) -}}
  {{- $writtenEarlier := lt (include "skein.writtenAt" (list $live "skein.yaml" true) | int) (int $success.time) -}}
  {{- if not (or $lastSucceeded $writtenEarlier) }}{{ $applied = dict }}{{ end -}}
  {{- /* It numbered the password files, so only the names of its users can be compared. */ -}}
  {{- range $object, $_ := $applied -}}
    {{- if hasPrefix "users/" $object }}{{ $_ := get $wanted $object | set $applied $object }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- toYaml $applied -}}
{{- end }}

{{/*
The last success as YAML, given the root and the id of the installation. It has a revision, and a time
in Unix seconds. If a hook recorded it, it also has entries and digests. Otherwise it is Helm's
deployed revision.
*/}}
{{- define "skein.lastSuccess" -}}
{{- $root := index . 0 }}{{ $installation := index . 1 -}}
{{- $record := lookup "v1" "Secret" $root.Release.Namespace (print (include "skein.name" $root) "-applied") -}}
{{- $success := dig "data" "state" "" $record | b64dec | fromYaml -}}
{{- if and $installation (eq $installation (toString $success.installation)) -}}
  {{- $_ := set $success "recorded" true -}}
  {{- $_ := toDate "2006-01-02T15:04:05Z07:00" $record.metadata.creationTimestamp | unixEpoch | set $success "time" -}}
{{- else -}}
  {{- $success = dict -}}
  {{- range $revision := untilStep (sub $root.Release.Revision 1 | int) 0 -1 -}}
    {{- if not $success -}}
      {{- $release := lookup "v1" "Secret" $root.Release.Namespace (printf "sh.helm.release.v1.%s.v%d" $root.Release.Name $revision) -}}
      {{- if eq (dig "metadata" "labels" "status" "" $release) "deployed" -}}
        {{- $success = dict "revision" $revision "time" (include "skein.writtenAt" (list $release "status" true)) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toYaml $success -}}
{{- end }}

{{/*
The digest of a password or token, and whether it has changed since the last success, as YAML. The
arguments are the root, the Secret's name, whether the chart generates it, the last success, and its key.
*/}}
{{- define "skein.passwordState" -}}
{{- $root := index . 0 }}{{ $name := index . 1 }}{{ $generated := index . 2 }}{{ $success := index . 3 }}{{ $key := index . 4 -}}
{{- $secret := lookup "v1" "Secret" $root.Release.Namespace $name -}}
{{- $digest := "" -}}
{{- /* A missing Secret is about to be created, perhaps by a parent chart. */ -}}
{{- $changed := true -}}
{{- if $secret.data -}}
  {{- /* With the uid as a salt, guesses cannot be tested without reading the Secret. */ -}}
  {{- $digest = print $secret.metadata.uid " " (get $secret.data $key) | sha256sum -}}
  {{- $recorded := dig "digests" (eq $key "password" | ternary $name (print $name "/" $key)) "" $success -}}
  {{- $inRelease := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $secret) $root.Release.Name -}}
  {{- $isOurs := eq (dig "metadata" "labels" "app.kubernetes.io/name" "" $secret) "skein" -}}
  {{- $isHook := dig "metadata" "annotations" "helm.sh/hook" "" $secret | contains "upgrade" -}}
  {{- if and (or $inRelease $isHook) (not $isOurs) -}}
    {{- /* A parent chart may change it in this upgrade, which a lookup cannot see. */ -}}
    {{- $changed = true -}}
  {{- else if $recorded -}}
    {{- $changed = ne $digest $recorded -}}
  {{- else -}}
    {{- /* The Secret did not exist yet when the last success was rendered, or that recorded no digests. */ -}}
    {{- $writtenAt := include "skein.writtenAt" (list $secret $key (not $generated)) | int -}}
    {{- $changed = ge $writtenAt (int $success.time) -}}
  {{- end -}}
  {{- /* skein.generatedPassword is about to create this Secret again, which changes its uid. */ -}}
  {{- if and $generated (include "skein.needsPasswordHook" (list $root $secret)) }}{{ $digest = "" }}{{ end -}}
{{- end -}}
{{- dict "digest" $digest "changed" $changed | toYaml -}}
{{- end }}
