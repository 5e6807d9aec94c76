# shellcheck shell=sh disable=SC2034,SC2154
# Writes the private files of the image, once for each root file system. They arrive after the public files of the
# overlays, but belong beneath them. files.sh describes the variables.

# Writes one file, with the base64 text on stdin. The path has the escapes of printf's %b.
image_file() { # PATH MODE UID GID TIME
    path=$1
    case $path in *\\*) path=$(printf '%b/' "$path") && path=${path%/} ;; esac
    select_path "$path"
    may_write "$path" || return 0
    draft=$work/image-file
    base64 -d >"$draft"
    require_intact
    touch -d "@$5" "$draft"

    if [ -e "$record+file" ]; then
        # An overlay has replaced it, so it returns when that file is pruned.
        install -pT -m "$2" -o "$3" -g "$4" "$draft" "$record+original"
    elif is_directory "$path"; then
        echo "skipped: $path (it is a directory on the node)"
    else
        [ "$path" != /etc/fstab ] || keep_system_mounts
        install -pDT -m "$2" -o "$3" -g "$4" "$draft" "$path"
        label "$path"
        [ ! -e "$record+lines" ] || append_again
    fi
}

# Gives the selected file the lines that overlays had added in its absence.
append_again() {
    forget lines base created link
    keep_other_parts
    update_file
    rm -f "$wanted"+*
}
