---
collective_package_path: "{{ '/var/cache/' ~ collective_package | basename if collective_package else '' }}"
collective_settings_toml: "{% for key, value in collective_settings.items() %}{{ key }} = {{ value | to_json }}\n{% endfor %}"
