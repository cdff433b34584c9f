# expect: caNamespaces
rbac: {caNamespaces: {shop: []}}
