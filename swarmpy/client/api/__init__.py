"""The methods of `Client`, in one module for each kind of object."""
