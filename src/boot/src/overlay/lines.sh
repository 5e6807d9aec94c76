# shellcheck shell=sh disable=SC2154
# Adds the lines of `.append` files to the draft of a file, and takes them out again. files.sh describes the variables.
#
# Account files and fstab are tables: an added row displaces the one with its key, which returns when the row is
# withdrawn. In any other file, the added lines are one block, which is found again by its content.

is_table() {
    case $path in /etc/passwd | /etc/group | /etc/shadow | /etc/gshadow | /etc/fstab) ;; *) return 1 ;; esac
}

# Surrounds the key of a row, so that `grep -F` can look up thousands of keys at once.
fence=$(printf '\001')

# Puts its key before each row: the name of an account, a mount point, or the device of a swap area.
with_keys() {
    if [ "$path" = /etc/fstab ]; then
        sed -E -e "s,^\s*[^#[:space:]]\S*\s+(/\S*[^/[:space:]]),$fence\1$fence&," -e t \
            -e "s,^\s*(\S*),$fence\1$fence&,"
    else
        sed "s/^[^:]*/$fence&$fence&/"
    fi
}

without_keys() { sed "s/$fence.*$fence//"; }

# Passes on the rows whose keys a file has.
rows_in() { # FILE GREP-OPTION...
    keys=$(mktemp -p "$work")
    with_keys <"$1" | sed "s/[^$fence]*\$//" >"$keys"
    # This key matches no row. Without any key, GNU grep would exit at once, and break the pipe.
    echo "$fence$fence$fence" >>"$keys"
    shift
    with_keys | filter "$@" -Ff "$keys" | without_keys
}

# Passes on the last row of each key, without comments.
last_rows() {
    filter -vE '^\s*(#|$)' | with_keys | filter -n '' | sort -rn | sort -su -t "$fence" -k2,2 | sort -n |
        cut -d "$fence" -f3-
}

# Inserts the rows of a file that `grep -n` has written, each at its number.
insert_rows() { # FILE
    number=1
    while IFS= read -r numbered <&3; do
        while [ $number -lt "${numbered%%:*}" ] && IFS= read -r row; do
            printf '%s\n' "$row"
            number=$((number + 1))
        done
        printf '%s\n' "${numbered#*:}"
        number=$((number + 1))
    done 3<"$1"
    cat
}

remove_rows() {
    rows_in "$record+lines" -n <"$record+base" >"$work/displaced"
    edit_draft rows_in "$record+lines" -v
    edit_draft insert_rows "$work/displaced"
}

line_numbers() { filter -nxF -e "$1" "$2" | cut -d: -f1; } # LINE FILE

# Prints how many more copies of a line the draft has than it had before the block was added.
surplus_of() { echo $(($(filter -cxF -e "$1" "$draft") - $(filter -cxF -e "$1" "$record+base"))); }

# Sets `position` and `last` to the numbers of the first and last line of a block in the draft, or fails.
find_block() { # FILE
    IFS= read -r first <"$1" || return 1
    length=$(wc -l <"$1")
    for position in $(line_numbers "$first" "$draft" | sort -rn); do
        last=$((position + length - 1))
        if sed -n "$position,${last}p" "$draft" | equals "$1"; then return 0; fi
    done
    position=
    return 1
}

# Prints the public SSH keys in some lines, without their options and comments.
ssh_keys_in() { filter -v '^\s*#' "$1" | filter -oE '(^|\s)(ssh|ecdsa|sk)-\S+\s+[A-Za-z0-9+/]+' | sed 's/.*\s//'; }

# Handles the added lines that the draft no longer has as they were written. An SSH key is recognized whatever its
# options and comment are. Any other line cannot be told from one that was added on the node.
remove_edited_lines() {
    filter -vxFf "$draft" "$record+lines" >"$work/missing"
    [ -s "$work/missing" ] || return 0
    case $path in
        */authorized_keys*)
            ssh_keys_in "$work/missing" >"$work/missing-keys"
            filter -wFf "$work/missing-keys" "$draft" | filter -vxFf "$record+base" >"$work/copies"
            edit_draft filter -vxFf "$work/copies"
            ;;
        *) echo "edited: $path (appended lines were changed or deleted on the node; the changed ones stay)" ;;
    esac
}

remove_block() {
    if find_block "$record+lines" && [ "$(surplus_of "$first")" -gt 0 ]; then
        edit_draft sed "$position,${last}d"
        return
    fi
    # Somebody has edited the block. Its lines go one by one, but the file keeps its own copies of a line such as `fi`.
    position=
    remove_edited_lines
    filter -vxFf "$record+base" "$record+lines" | sort | uniq -u >"$work/candidates"
    filter -xFf "$work/candidates" "$draft" | sort | uniq -u >"$work/unique"
    start=$(filter -m1 -nxFf "$work/unique" "$draft" | cut -d: -f1)
    edit_draft filter -vxFf "$work/unique"
    filter -vxFf "$work/unique" "$record+lines" >"$work/remaining"
    filter -xFf "$draft" "$work/remaining" >"$work/ambiguous"
    while IFS= read -r line; do
        [ "$(surplus_of "$line")" -gt 0 ] || continue
        # The block's copy is the first one from where the block began, or else the last one.
        for number in $(line_numbers "$line" "$draft"); do
            if [ -n "$start" ] && [ "$number" -ge "$start" ]; then break; fi
        done
        edit_draft sed "${number}d"
    done <"$work/ambiguous"
}

# Takes the recorded lines out of the draft.
remove_added_lines() {
    if is_table; then remove_rows; else remove_block; fi
    if filter '' "$record+base" | equals "$draft"; then
        # This also restores a last line without a line break.
        cat "$record+base" >"$draft"
        if [ -L "$record+link" ]; then
            cp -a --remove-destination "$record+link" "$draft"
            position=
            return
        fi
    fi
    if [ -e "$record+created" ] && { [ ! -s "$draft" ] || equals "$draft" <"$record+base"; }; then rm "$draft"; fi
}

# Takes those of the wanted lines out of the draft that release 0.6 has added without a record.
remove_unrecorded_lines() {
    if is_table || [ "${path##*/}" = authorized_keys ]; then
        # A system account probably is the image's own, and must survive its removal from the overlay.
        filter -vE '^[^:]*:[^:]*:[0-9]{1,3}:' "$wanted+lines" >"$work/adopted"
        edit_draft filter -vxFf "$work/adopted"
    elif find_block "$wanted+lines"; then
        edit_draft sed "$position,${last}d"
    fi
}

# Sets `target` to the path to which the draft points.
find_draft_target() {
    target=$(readlink "$draft")
    case $target in /*) ;; *) target=${path%/*}/$target ;; esac
}

# Turns a draft that is a symbolic link into a copy of its target. `follow_links` has left only such links.
copy_link_target() {
    [ ! -L "$path" ] || echo "copied: $path (a copy of its target with the appended lines replaces this link)"
    find_draft_target
    mv "$draft" "$wanted+link"
    [ ! -f "$target" ] || cp -pL "$target" "$draft"
}

# PAM rejects an account that has no row in /etc/shadow. A password that was set on the node stays with its account.
add_shadow_rows() {
    filter -h '' "$draft" "$wanted+lines" >"$work/known"
    rows_in "$work/known" -v <"$added_accounts" >"$work/without-row"
    sed 's/:.*/:*:::::::/' "$work/without-row" >"$wanted+locked"
    cat "$wanted+locked" >>"$wanted+lines"
    [ -e "$record+locked" ] || return 0
    rows_in "$record+locked" <"$path" >"$work/once-locked"
    rows_in "$wanted+locked" <"$work/once-locked" >"$work/still-wanted"
    filter -vxFf "$wanted+locked" "$work/still-wanted" >>"$wanted+lines"
}

# Starts a file that the node lacks, with the mode and owner of the lines of `part`.
create_draft() {
    : >"$wanted+created"
    : >"$draft"
    # On SUSE, a file in /etc hides the distribution's one in /usr/etc.
    if [ "${path#/etc/}" != "$path" ] && [ -f "/usr$path" ]; then
        cp -pL "/usr$path" "$draft"
        [ "$part" = private ] || return 0
    fi
    read -r mode owner <"$wanted+$part"
    set_permissions "$draft" "$mode" "$owner"
}

# Succeeds if other users may read the file that the draft becomes, and enter all directories above it.
will_be_world_readable() {
    target=$draft
    [ ! -L "$draft" ] || find_draft_target
    if [ -f "$target" ]; then
        case $(stat -L -c %a "$target") in *[0-3]) return 1 ;; esac
    else
        # The first part with lines creates the file, with its own mode.
        [ -e "$wanted+network" ] || [ -e "$wanted+public" ] || return 1
    fi
    above=${path%/*}
    while [ -n "$above" ]; do
        [ ! -d "$above" ] || case $(stat -L -c %a "$above") in *[0246]) return 1 ;; esac
        above=${above%/*}
    done
}

# Drops the private lines for a file that others can read. Closing the file instead would break its readers.
omit_exposed_lines() {
    # The first line has only the mode and owner.
    [ -e "$wanted+private" ] && [ "$(wc -l <"$wanted+private")" -gt 1 ] || return 0
    # These must be readable, and private lines keep the accounts from the boot network.
    case $path in /etc/passwd | /etc/group) return 0 ;; esac
    will_be_world_readable || return 0
    rm "$wanted+private"
    omitted=${omitted:+$omitted, }$path
    echo "omitted: the private lines for $path (all users of the node can read that file)"
}

require_all_lines() {
    [ -z "$omitted" ] || fail "all else is synced, but the private lines for $omitted are omitted, because all users of" \
        "the node could read them; put secrets into a private file of their own, and give harmless lines mode 0644"
}

# Adds the wanted lines of all parts to the draft.
add_wanted_lines() {
    [ ! -L "$draft" ] || copy_link_target
    : >"$wanted+lines"
    for part in $all_parts; do
        [ -e "$wanted+$part" ] || continue
        sed 1d "$wanted+$part" >>"$wanted+lines"
        [ ! -e "$draft" ] || continue
        create_draft
    done
    [ -e "$draft" ] || return 0
    if ! $is_recorded && [ ! -e "$record+lines" ] && [ ! -e "$wanted+file" ]; then remove_unrecorded_lines; fi
    if needs_shadow_rows; then add_shadow_rows; fi
    cat "$draft" >"$wanted+base"
    if is_table; then
        last_rows <"$wanted+lines" >"$work/rows"
        mv "$work/rows" "$wanted+lines"
        edit_draft rows_in "$wanted+lines" -v
        cat "$wanted+lines" >>"$draft"
    elif [ -n "$position" ]; then
        head -n $((position - 1)) "$wanted+base" | filter -h '' - "$wanted+lines" >"$draft"
        tail -n "+$position" "$wanted+base" >>"$draft"
    else
        filter -h '' "$wanted+base" "$wanted+lines" >"$draft"
    fi
}
