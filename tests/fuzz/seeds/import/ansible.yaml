all:
  vars: &v {a: 1}
  children:
    web:
      hosts:
        n[a:c]: {<<: *v, b: [1, 2]}
