# shellcheck shell=sh disable=SC2034,SC2154
# Records the root passwords that the collective sets, and takes them back. Beside the records of files.sh, it keeps:
#
#   root-original   the hash that the image has
#   root-delivered  a digest of each delivered hash; an older one returns when an appended row for root is withdrawn

root_hash_in() { [ ! -f "$1" ] || sed -n 's/^root:\([^:]*\):.*/\1/p' "$1"; }

digest_of() { printf %s "$1" | sha256sum; }

# Prints the hash that root has without the overlays. Fails if the node cannot know it.
original_root_hash() {
    # Release 0.6 has set passwords without a record.
    ${is_recorded:-false} || return 1
    select_path /etc/shadow
    original=$path
    [ ! -e "$record+base" ] || original=$record+base
    [ ! -e "$record+file" ] || original=$record+original
    grep -qs ^root: "$original" && root_hash_in "$original"
}

record_root_password() ( # HASH
    umask 077
    mkdir -p "$records"
    if [ ! -s "$records/root-original" ]; then
        hash=$(original_root_hash) && [ "$hash" != "$1" ] || hash='*'
        require_intact
        printf '%s\n' "$hash" >"$records/root-original"
    fi
    grep -qsxF "$(digest_of "$1")" "$records/root-delivered" || digest_of "$1" >>"$records/root-delivered"
)

with_root_hash() { # HASH
    while IFS= read -r row || [ -n "$row" ]; do
        case $row in root:*) row=root:$1:${row#root:*:} ;; esac
        printf '%s\n' "$row"
    done
}

# Restores the image's password in place of a delivered one. One that was set on the node stays.
withdraw_root_password() {
    [ -e "$records/root-delivered" ] || return 0
    select_path /etc/shadow
    # An overlay may have taken the same password over.
    if [ -e "$wanted+file" ] || grep -qs ^root: "$record+lines"; then return 0; fi
    grep -qxF "$(digest_of "$(root_hash_in "$path")")" "$records/root-delivered" || return 0
    IFS= read -r hash <"$records/root-original"
    [ "$hash" = "$(root_hash_in "$path")" ] || restore_root_hash "$hash"
}

restore_root_hash() { # HASH
    may_write "$path" || return 0
    draft=$work/shadow
    cp -pL "$path" "$draft"
    edit_draft with_root_hash "$1"
    replace_file "$path" "$draft"
    echo "removed: the root password"
}
